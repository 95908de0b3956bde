import { styleText } from "node:util";
import { countCodePoints, padCell } from "../output.ts";

export type TextStyle = "bold" | "dim" | "red" | "green" | "yellow";

/** Applies ANSI styles to `text`, or returns it unchanged if colours are disabled. */
export type Colorizer = (text: string, ...styles: readonly TextStyle[]) => string;

export interface TableCell {
  /** The cell's text, which must not contain control characters. */
  readonly text: string;
  readonly styles?: readonly TextStyle[];
}

export interface TableColumn {
  readonly title: string;
  /** Whether to right-align the column, as for numbers. */
  readonly alignRight?: boolean;
  /**
   * Whether cells may be shortened to make room for later columns. Used for names, which can be
   * long.
   */
  readonly shrinkable?: boolean;
}

const columnGap = "  ";

/** Minimum width to which a column is shrunk. */
const minColumnWidth = 12;

export function createColorizer(enabled: boolean): Colorizer {
  if (!enabled) return (text) => text;
  // The caller has already decided that the terminal takes colours.
  return (text, ...styles) => styleText([...styles], text, { validateStream: false });
}

/**
 * Renders a table, header first, with each line truncated to `width`. The last column gets the
 * remaining width. Shrinkable columns are narrowed if necessary to leave it {@link minColumnWidth}
 * characters.
 */
export function renderTable(
  columns: readonly TableColumn[],
  rows: readonly (readonly TableCell[])[],
  width: number,
  colorize: Colorizer,
): string[] {
  const titles = columns.map(({ title }): TableCell => ({ text: title, styles: ["dim"] }));
  const allRows = [titles, ...rows];
  const columnTexts = columns.map((_, index) => allRows.map((row) => row[index]?.text ?? ""));
  const fullWidths = columnTexts.map((column) => Math.max(...column.map(countCodePoints)));
  const widths = fitColumnWidths(columns, fullWidths, width);
  const shortTexts = columnTexts.map((column, index) => shortenColumn(column, widths[index] ?? 0));
  return allRows.map((row, line) => {
    let remaining = width;
    const cells: string[] = [];
    for (const [index, { text, styles = [] }] of row.entries()) {
      if (remaining <= 0) break;
      const isLast = index === row.length - 1;
      const columnWidth = widths[index] ?? 0;
      const short = shortTexts[index]?.[line] ?? "";
      const padded = isLast
        ? text
        : padCell(short, columnWidth, columns[index]?.alignRight === true);
      const visible = truncateToWidth(padded, remaining);
      remaining -= countCodePoints(visible) + columnGap.length;
      cells.push(visible.trim() === "" ? visible : colorize(visible, ...styles));
    }
    return cells.join(columnGap).trimEnd();
  });
}

/** Shrinks the widest shrinkable columns until the table fits into `width`. */
function fitColumnWidths(
  columns: readonly TableColumn[],
  widths: readonly number[],
  width: number,
): number[] {
  const result = [...widths];
  const last = result.at(-1) ?? 0;
  const slack = Math.max(0, last - minColumnWidth) + columnGap.length;
  let excess =
    result.reduce((sum, columnWidth) => sum + columnWidth + columnGap.length, -slack) - width;
  for (; excess > 0; excess -= 1) {
    const shrinkableWidths = result.map((columnWidth, index) =>
      columns[index]?.shrinkable === true ? columnWidth : 0,
    );
    const widest = Math.max(...shrinkableWidths);
    if (widest <= minColumnWidth) break;
    result[shrinkableWidths.indexOf(widest)] = widest - 1;
  }
  return result;
}

/**
 * Shortens each cell to `width` code points. A suffix that all long cells share, such as a domain,
 * is dropped first.
 */
function shortenColumn(cells: readonly string[], width: number): readonly string[] {
  const [first = [], ...rest] = cells
    .map((text) => Array.from(text))
    .filter(({ length }) => length > width);
  let suffixLength = 0;
  const sharesNextCharacter = (characters: readonly string[]): boolean =>
    characters.at(-1 - suffixLength) === first.at(-1 - suffixLength);
  while (rest.length > 0 && suffixLength < first.length && rest.every(sharesNextCharacter))
    suffixLength += 1;
  return cells.map((text) => shortenCell(text, width, suffixLength));
}

/**
 * Drops the common suffix of `suffixLength` code points and elides the middle of the rest, because
 * both ends help to tell names apart.
 */
function shortenCell(text: string, width: number, suffixLength: number): string {
  const characters = Array.from(text);
  if (characters.length <= width) return text;
  const distinct = characters.slice(0, characters.length - suffixLength);
  if (distinct.length < width) return truncateToWidth(text, width);
  const suffixMarker = suffixLength === 0 ? "" : "…";
  const available = width - 1 - suffixMarker.length;
  const headLength = Math.ceil(available / 2);
  const tailStart = distinct.length - (available - headLength);
  return `${distinct.slice(0, headLength).join("")}…${distinct.slice(tailStart).join("")}${suffixMarker}`;
}

/** Truncates `text` to `width` code points, ending in an ellipsis if anything was removed. */
export function truncateToWidth(text: string, width: number): string {
  if (width <= 0) return "";
  const characters = Array.from(text);
  return characters.length <= width ? text : `${characters.slice(0, width - 1).join("")}…`;
}
