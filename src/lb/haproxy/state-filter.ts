import { rm } from "node:fs/promises";
import { canonicalIp } from "../../base/address.js";
import { diskError, readBytes, realDisk, replaceOwn } from "../file/disk.js";
import { type Admission, serverKey } from "../model.js";
import { drainBits, maintenanceBits } from "./answers.js";
import { type ConfigServer, serversOf } from "./config-servers.js";
import type { ConfigText } from "./config-text.js";
import type { PlannedPool } from "./runtime-slot.js";

/** A server of the new file, and what is known of what should become of it. */
export interface StateTarget extends ConfigServer {
  /** undefined: none of ours, whatever was done to it stays. */
  readonly admission: Admission | undefined;
}

/** `disabled` in the file that the dumped process had read. */
const configured = 0x04;

/**
 * What of `show servers state` the process after a reload may believe; undefined if that is nothing.
 *
 * HAProxy matches by backend and name alone, and then the file of states beats the new configuration
 * (all measured on 2.6): a server whose address was changed keeps its old one, one that is `disabled`
 * by now comes back if it was enabled at run time, and one that was in maintenance stays DOWN for ever
 * if nothing checks it. So a line passes only if its address and port are those of the new file, and
 * for our servers the administrative part becomes what it should be, not what it was.
 */
export function filterStates(dump: string, targets: readonly StateTarget[]): string | undefined {
  const [version, header = "", ...rows] = dump.split("\n");
  if (version?.trim() !== "1" || !header.startsWith("# ")) return undefined;
  const names = header.slice(2).trim().split(" ");
  const known = new Map(targets.map((target) => [`${target.backend}/${target.name}`, target]));
  const kept = rows.flatMap((row) => {
    const cells = row.trim().split(" ");
    if (cells.length !== names.length) return [];
    const cell = (name: string): string => cells[names.indexOf(name)] ?? "";
    const target = known.get(`${cell("be_name")}/${cell("srv_name")}`);
    if (target === undefined || !isSameServer(cell, target)) return [];
    const changes = changesFor(cell, target);
    if (changes === undefined) return [];
    return [cells.map((value, index) => changes[names[index] ?? ""] ?? value).join(" ")];
  });
  return kept.length === 0 ? undefined : `${[version, header, ...kept].join("\n")}\n`;
}

type CellReader = (name: string) => string;

function isSameServer(cell: CellReader, { host, ip, port }: StateTarget): boolean {
  if (Number(cell("srv_port")) !== port) return false;
  if (ip === undefined) return cell("srv_fqdn") === host;
  return canonicalIp(cell("srv_addr")) === ip;
}

/** The cells to be replaced; undefined if the file alone should say how the server begins. */
function changesFor(
  cell: CellReader,
  target: StateTarget,
): Readonly<Record<string, string>> | undefined {
  const admin = Number(cell("srv_admin_state"));
  const isInMaintenance = (admin & maintenanceBits) !== 0;
  const isDown = cell("srv_op_state") === "0";
  const given = target.weight?.toString();
  const weight = given === undefined ? {} : { srv_uweight: given, srv_iweight: given };
  switch (target.admission) {
    case undefined:
      return isDown && !isInMaintenance && !target.checked ? undefined : {};
    case "ready":
      if (target.disabled || isInMaintenance || (isDown && !target.checked)) return undefined;
      return { srv_admin_state: "0", ...weight };
    case "drain":
      if (isInMaintenance) return undefined;
      // Bit 4 tells HAProxy that the file says `disabled` and a command has said otherwise since.
      return {
        srv_admin_state: String((admin & drainBits) | 0x08 | (target.disabled ? configured : 0)),
        ...weight,
      };
    case "out":
      return undefined;
  }
}

/**
 * Writes the file from which HAProxy takes the state of servers when it starts: health above all, so that a
 * server that is known to be down gets no request after a reload. Throws OperatorError.
 */
export async function writeStates(path: string, states: string | undefined): Promise<void> {
  if (states === undefined) return discardStates(path);
  await replaceOwn(realDisk, path, Buffer.from(states)).catch(async (error: unknown) => {
    await discardStates(path);
    throw diskError(`cannot write the state of servers to ${path}`, error);
  });
}

/**
 * The file is there only while a reload is under way. Left behind, it would tell a start of next week what
 * was so today, and HAProxy would believe it: addresses and all. Throws OperatorError if it stays.
 */
export async function discardStates(path: string): Promise<void> {
  await rm(path, { force: true }).catch(async (error: unknown) => {
    const bytes = await readBytes(realDisk, path).catch(() => undefined);
    if (bytes?.length === 0) return;
    const what = `cannot remove ${path}, whose states HAProxy would believe at its next start`;
    throw diskError(what, error, ": let this user write in its folder");
  });
}

/** What should become of each server of the file, for the states that a new process takes over. */
export function stateTargets(config: ConfigText, pools: readonly PlannedPool[]): StateTarget[] {
  const admissions = new Map<string, Admission>();
  for (const { backend, desired, lines } of pools) {
    const members = new Map(desired.servers.map((server) => [serverKey(server), server.admission]));
    for (const line of lines) {
      admissions.set(`${backend}/${line.name}`, members.get(serverKey(line)) ?? "out");
    }
  }
  return serversOf(config).map((server) => ({
    ...server,
    admission: admissions.get(`${server.backend}/${server.name}`),
  }));
}
