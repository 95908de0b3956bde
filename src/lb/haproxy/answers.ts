import { canonicalIp } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";

/** A field of the answer to `show info`. */
export function fieldOf(info: string, name: string): string | undefined {
  return new RegExp(`^${name}: (.*)$`, "m").exec(info)?.[1];
}

/**
 * `pid@start` of the process that answered `show info`: another one after every restart and every reload. The
 * start keeps processes apart in containers, where each is number 1 or 7 again.
 */
export function processOf(info: string): string {
  const pid = fieldOf(info, "Pid");
  if (pid === undefined) {
    throw new OperatorError(`no answer of HAProxy's to "show info": ${info.slice(0, 80)}`);
  }
  // Without a start, as before 2.5, the number has to do.
  return `${pid}@${fieldOf(info, "Start_time_sec") ?? ""}`;
}

/**
 * The bits of `srv_admin_state` that keep a server from all requests: maintenance set by a command (1),
 * inherited from a tracked server (2), and by lack of an address (32). 4 only says that the file has
 * `disabled`, and stays when the server is made ready. 64 (no name known) comes with 32.
 */
export const maintenanceBits = 0x01 | 0x02 | 0x20;

/** Drain set by a command (8), or inherited (16). */
export const drainBits = 0x08 | 0x10;

/** Where the servers in an answer to `show servers state` are; `name` is `BACKEND/NAME`. */
export function serverPlacesIn(answer: string) {
  return stateRows(answer, ["be_name", "srv_name", "srv_addr", "srv_port"]).map((row) => ({
    backend: row.be_name,
    name: `${row.be_name}/${row.srv_name}`,
    ip: canonicalIp(row.srv_addr) ?? "",
    port: Number(row.srv_port),
  }));
}

/** `show servers state`: a version, the columns' names after `#`, then words between spaces. Throws OperatorError. */
export function stateRows<Column extends string>(
  answer: string,
  wanted: readonly Column[],
): readonly AnswerRow<Column>[] {
  const [version, header = "", ...lines] = answer.split("\n");
  if (version?.trim() !== "1" || !header.startsWith("# ")) {
    throw new OperatorError(
      `not the state of servers, as HAProxy tells it: ${answer.slice(0, 80)}`,
    );
  }
  return pickColumns(lines, header.slice(2), " ", wanted);
}

/** `show stat`: comma-separated, the columns' names after `#`, some cells in quotes. None of another answer. */
export function statRows<Column extends string>(
  answer: string,
  wanted: readonly Column[],
): readonly AnswerRow<Column>[] {
  const [header = "", ...lines] = answer.split("\n");
  if (!header.startsWith("# ")) return [];
  return pickColumns(lines.map(withoutQuotes), header.slice(2), ",", wanted);
}

/** A comma that stood in quotes is a NUL until the cells are apart. */
function withoutQuotes(line: string): string {
  if (!line.includes('"')) return line;
  return line.replace(/"((?:[^"]|"")*)"/g, (_, words: string) =>
    words.replaceAll('""', '"').replaceAll(",", "\0"),
  );
}

/** Cells by the names of their columns; empty if there is none. */
type AnswerRow<Column extends string> = Readonly<Record<Column, string>>;

/** A line has up to a hundred cells, of which a handful is read in each look: from the nearer end. */
function pickColumns<Column extends string>(
  lines: readonly string[],
  header: string,
  separator: string,
  wanted: readonly Column[],
): readonly AnswerRow<Column>[] {
  const columns = header.split(separator).map((name) => wanted.find((one) => one === name));
  const middle = columns.length >> 1;
  const last = columns.findLastIndex((name, column) => name !== undefined && column < middle);
  const first = columns.findIndex((name, column) => name !== undefined && column >= middle);
  const empty = Object.fromEntries(wanted.map((name) => [name, ""])) as Record<Column, string>;
  return lines.map((line) => {
    const row = { ...empty };
    for (let column = 0, start = 0; column <= last; column += 1) {
      const next = line.indexOf(separator, start);
      if (next < 0) break;
      const name = columns[column];
      if (name !== undefined) row[name] = cellOf(line.slice(start, next));
      start = next + 1;
    }
    for (let column = columns.length - 1, end = line.length; column >= first; column -= 1) {
      if (first < 0 || end <= 0) break;
      const start = line.lastIndexOf(separator, end - 1) + 1;
      const name = columns[column];
      if (name !== undefined) row[name] = cellOf(line.slice(start, end));
      end = start - 1;
    }
    return row;
  });
}

function cellOf(text: string): string {
  return text.replaceAll("\0", ",");
}
