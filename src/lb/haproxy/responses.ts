import { normalizeIp } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";

/** Returns a field from the output of `show info`. */
export function getShowInfoField(info: string, name: string): string | undefined {
  return new RegExp(`^${name}: (.*)$`, "m").exec(info)?.[1];
}

/**
 * Returns `pid@start` from the output of `show info`. The value changes with every restart and
 * reload. The start time distinguishes processes in containers, where the same low PIDs recur.
 */
export function parseHaproxyProcessId(info: string): string {
  const pid = getShowInfoField(info, "Pid");
  if (pid === undefined) {
    throw new OperatorError(
      `unexpected response from HAProxy to "show info": ${info.slice(0, 80)}`,
    );
  }
  // HAProxy before 2.5 reports no start time, so the PID alone identifies the process.
  return `${pid}@${getShowInfoField(info, "Start_time_sec") ?? ""}`;
}

/** The flags of a `peers` section that mark the end of its resync from the local and remote peers. */
const resyncFinishedMask = 0x01 | 0x02;

/** Returns true if `show peers` lists an enabled section that has not finished its resync. */
export function hasUnfinishedResync(response: string): boolean {
  const sections = response.matchAll(/^0x.* id=\S+ (?:disabled|state)=0 flags=(0x[\da-f]+)/gm);
  return [...sections].some(
    ([, flags]) => (Number(flags) & resyncFinishedMask) !== resyncFinishedMask,
  );
}

/** Returns true if `show table` lists a table that is not empty. */
export function hasStickTableEntries(response: string): boolean {
  return /^# table: .*\bused:[1-9]/m.test(response);
}

/** The `srv_admin_state` bits that a command, an agent check or the config file sets. */
export const adminStateBits = {
  forcedMaintenance: 0x01,
  disabledInConfig: 0x04,
  forcedDrain: 0x08,
} as const;

/** The `srv_agent_state` bits. */
export const agentStateBits = { configured: 0x02, enabled: 0x04 } as const;

/**
 * The `srv_admin_state` bits that mean maintenance: forced by a command (0x01), inherited from a
 * tracked server (0x02), or caused by a missing address (0x20). 0x04 is excluded, because it only
 * records `disabled` in the config and stays set after the server is enabled. 0x40 (no host name)
 * is always accompanied by 0x20.
 */
export const maintenanceStateMask = 0x01 | 0x02 | 0x20;

/** The `srv_admin_state` bits that mean drain: forced by a command (8) or inherited (16). */
export const drainStateMask = 0x08 | 0x10;

/** Parses the servers' addresses from `show servers state`. */
export function parseServerAddresses(response: string) {
  const columns = ["be_name", "srv_name", "srv_addr", "srv_admin_state", "srv_port"] as const;
  return parseServerStateRows(response, columns).map((row) => ({
    backend: row.be_name,
    name: row.srv_name,
    ip: normalizeIp(row.srv_addr) ?? "",
    port: Number(row.srv_port),
    isInMaintenance: (Number(row.srv_admin_state) & maintenanceStateMask) !== 0,
  }));
}

/**
 * Parses `show servers state`: a version line, a `#` header and space-separated rows. Throws
 * OperatorError for any other output.
 */
export function parseServerStateRows<Column extends string>(
  response: string,
  wanted: readonly Column[],
): readonly ResponseRow<Column>[] {
  const [version, header = "", ...lines] = response.split("\n");
  if (version?.trim() !== "1" || !header.startsWith("# ")) {
    throw new OperatorError(
      `unexpected response from HAProxy to "show servers state": ${response.slice(0, 80)}`,
    );
  }
  return pickColumns(lines, header.slice(2), " ", wanted);
}

/**
 * Parses the CSV output of `show stat`, which has a `#` header and may have quoted cells. Returns
 * no rows for any other output.
 */
export function parseStatRows<Column extends string>(
  response: string,
  wanted: readonly Column[],
): readonly ResponseRow<Column>[] {
  const [header = "", ...lines] = response.split("\n");
  if (!header.startsWith("# ")) return [];
  return pickColumns(lines.map(unquoteCells), header.slice(2), ",", wanted);
}

/**
 * Removes CSV quoting. Commas inside quotes are replaced with NUL, so that the caller can split the
 * line on commas.
 */
function unquoteCells(line: string): string {
  if (!line.includes('"')) return line;
  return line.replace(/"((?:[^"]|"")*)"/g, (_, cell: string) =>
    cell.replaceAll('""', '"').replaceAll(",", "\0"),
  );
}

/** A row's cells by column name. Missing cells are empty strings. */
type ResponseRow<Column extends string> = Readonly<Record<Column, string>>;

/**
 * Extracts the requested columns. Rows have up to a hundred cells and each poll needs only a few,
 * so each cell is found by scanning from the nearer end of the line instead of splitting it.
 */
function pickColumns<Column extends string>(
  lines: readonly string[],
  header: string,
  separator: string,
  wanted: readonly Column[],
): readonly ResponseRow<Column>[] {
  const columns = header.split(separator).map((name) => wanted.find((column) => column === name));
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
      if (name !== undefined) row[name] = restoreCommas(line.slice(start, next));
      start = next + 1;
    }
    for (let column = columns.length - 1, end = line.length; column >= first; column -= 1) {
      if (first < 0 || end <= 0) break;
      const start = line.lastIndexOf(separator, end - 1) + 1;
      const name = columns[column];
      if (name !== undefined) row[name] = restoreCommas(line.slice(start, end));
      end = start - 1;
    }
    return row;
  });
}

function restoreCommas(text: string): string {
  return text.replaceAll("\0", ",");
}
