import { pad, widthOf } from "../output.js";

const styleCodes = { bold: 1, dim: 2, red: 31, green: 32, yellow: 33 };
export type Style = keyof typeof styleCodes;

/** Applies ANSI styles to `text`, or returns it unchanged if colours are disabled. */
export type Paint = (text: string, ...wanted: readonly Style[]) => string;

export interface Cell {
  /** Must not contain control characters. */
  readonly text: string;
  readonly styles?: readonly Style[];
}

export interface Column {
  readonly title: string;
  /** Whether to right-align the column, as for numbers. */
  readonly right?: boolean;
  /**
   * Whether cells may be shortened to make room for later columns. Used for names, which can be
   * long.
   */
  readonly shrinks?: boolean;
}

const gap = "  ";

/** Minimum width to which a column is shrunk. */
const shortest = 12;

export function painter(colours: boolean): Paint {
  if (!colours) return (text) => text;
  return (text, ...wanted) =>
    wanted.length === 0
      ? text
      : `\x1b[${wanted.map((style) => styleCodes[style]).join(";")}m${text}\x1b[0m`;
}

/**
 * Renders a table, header first, with each line truncated to `width`. The last column gets the
 * remaining width, and shrinkable columns give way so that it has up to {@link minColumnWidth}
 * characters.
 */
export function tableLines(
  columns: readonly Column[],
  rows: readonly (readonly Cell[])[],
  width: number,
  paint: Paint,
): string[] {
  const titles = columns.map(({ title }): Cell => ({ text: title, styles: ["dim"] }));
  const all = [titles, ...rows];
  const texts = columns.map((_, index) => all.map((row) => row[index]?.text ?? ""));
  const fullWidths = texts.map((column) => Math.max(...column.map(widthOf)));
  const widths = fitted(columns, fullWidths, width);
  const shortTexts = texts.map((column, index) => shortenColumn(column, widths[index] ?? 0));
  return all.map((row, line) => {
    let left = width;
    const cells: string[] = [];
    for (const [index, { text, styles = [] }] of row.entries()) {
      if (left <= 0) break;
      const isLast = index === row.length - 1;
      const room = widths[index] ?? 0;
      const short = shortTexts[index]?.[line] ?? "";
      const padded = isLast ? text : pad(short, room, columns[index]?.right === true);
      const shown = cut(padded, left);
      left -= widthOf(shown) + gap.length;
      cells.push(shown.trim() === "" ? shown : paint(shown, ...styles));
    }
    return cells.join(gap).trimEnd();
  });
}

/** Shrinks the widest shrinkable columns until the table fits into `width`. */
function fitted(columns: readonly Column[], widths: readonly number[], width: number): number[] {
  const result = [...widths];
  const last = result.at(-1) ?? 0;
  const beyond = Math.max(0, last - shortest) + gap.length;
  let excess = result.reduce((sum, one) => sum + one + gap.length, -beyond) - width;
  for (; excess > 0; excess -= 1) {
    const wide = result.map((one, index) => (columns[index]?.shrinks === true ? one : 0));
    const most = Math.max(...wide);
    if (most <= shortest) break;
    result[wide.indexOf(most)] = most - 1;
  }
  return result;
}

/**
 * Shortens each cell to `width` code points. A suffix that all long cells share, such as a domain,
 * is dropped first.
 */
function shortenColumn(texts: readonly string[], width: number): readonly string[] {
  const [first = [], ...others] = texts
    .map((text) => Array.from(text))
    .filter(({ length }) => length > width);
  let alike = 0;
  const isAlike = (one: readonly string[]): boolean => one.at(-1 - alike) === first.at(-1 - alike);
  while (others.length > 0 && alike < first.length && others.every(isAlike)) alike += 1;
  return texts.map((text) => shortenCell(text, width, alike));
}

/**
 * Drops the common suffix of `suffixLength` code points and elides the middle of the rest, because
 * both ends help to tell names apart.
 */
function shortenCell(text: string, width: number, alike: number): string {
  const characters = Array.from(text);
  if (characters.length <= width) return text;
  const own = characters.slice(0, characters.length - alike);
  if (own.length < width) return cut(text, width);
  const rest = alike === 0 ? "" : "…";
  const room = width - 1 - rest.length;
  const begin = Math.ceil(room / 2);
  const end = own.length - (room - begin);
  return `${own.slice(0, begin).join("")}…${own.slice(end).join("")}${rest}`;
}

/** Truncates `text` to `width` code points, ending in an ellipsis if anything was removed. */
export function cut(text: string, width: number): string {
  if (width <= 0) return "";
  const characters = Array.from(text);
  return characters.length <= width ? text : `${characters.slice(0, width - 1).join("")}…`;
}
