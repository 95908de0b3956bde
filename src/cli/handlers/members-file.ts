import { parseIp } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";
import { OperatorError, withErrorPrefix } from "../../base/errors.ts";
import type { WarningCallback } from "../../base/json/ignored-json.ts";
import { warnAboutIgnoredJson } from "../../base/json/ignored-json.ts";
import { isObject, isStringArray } from "../../base/json/json-object.ts";
import { parseFirstJsonValue } from "../../base/json/json-value.ts";
import { readTextFile } from "../../system/files/read-text.ts";

const statuses: readonly Member["status"][] = ["alive", "leaving", "left", "failed"];

const defaultPort = 7946;

/** Size limit of the members file, which needs a few hundred bytes per member. */
const maxBytes = 16 * 1_048_576;

/** Placeholder protocol versions. Handlers never see them. */
const versionRange = { min: 1, max: 5, current: 5 };
const versions = { protocol: versionRange, delegate: versionRange };

/** Members to use when no file is given. */
export const sampleMembers: readonly Member[] = [
  createSampleMember("web1", [192, 0, 2, 1], { role: "web", port: "8080" }),
  createSampleMember("web2", [192, 0, 2, 2], { role: "web", port: "8080", zone: "b" }),
];

/**
 * Reads members from a JSON file that holds either an array or an object with a `members` array, as
 * produced by `members -format json` and passed to state handlers. Each member needs a name and an
 * address: `addr` (`IP:PORT` or `IP`), or `ip` with an optional `port`. Tags and status are
 * optional. Throws {@link OperatorError} if the file is invalid.
 */
export function readMembersFile(path: string, warn?: WarningCallback): readonly Member[] {
  const text = withErrorPrefix(path, () => readTextFile(path, maxBytes));
  warnAboutIgnoredJson({ path, text }, warn);
  const value = withErrorPrefix(path, () => parseFirstJsonValue(text));
  const list = isObject(value) ? value.members : value;
  if (!Array.isArray(list)) throw new OperatorError(`${path}: expected a list of members`);
  return list.map((entry, index) =>
    withErrorPrefix(`${path}: member ${index + 1}`, () => parseMemberEntry(entry)),
  );
}

export function createSampleMember(
  name: string,
  ip: number[],
  tags: Record<string, string>,
): Member {
  const address = { ip: Uint8Array.from(ip), port: defaultPort };
  return { name, address, tags: new Map(Object.entries(tags)), status: "alive", ...versions };
}

function parseMemberEntry(value: unknown): Member {
  if (!isObject(value)) throw new OperatorError("expected an object");
  const { name, status: rawStatus = "alive", tags = {} } = value;
  if (typeof name !== "string" || name === "") throw new OperatorError('missing "name"');
  const status = statuses.find((candidate) => candidate === rawStatus);
  if (status === undefined) {
    throw new OperatorError('"status" must be alive, leaving, left or failed');
  }
  if (!isObject(tags) || !isStringArray(Object.values(tags))) {
    throw new OperatorError('"tags" must be an object with string values');
  }
  const pairs = Object.entries(tags as Record<string, string>);
  return { name, address: parseMemberAddress(value), tags: new Map(pairs), status, ...versions };
}

function parseMemberAddress({ addr, ip, port }: Record<string, unknown>): Member["address"] {
  const text = [ip, addr].find((field) => typeof field === "string") ?? "";
  const [, bracketed, plain, portSuffix] = /^(?:\[([^\]]+)\]|([^:]+)):(\d+)$/.exec(text) ?? [];
  const bytes = parseIp(bracketed ?? plain ?? text);
  if (bytes === undefined)
    throw new OperatorError('missing or invalid IP address in "addr" or "ip"');
  const parsedPort = Number(portSuffix ?? port ?? defaultPort);
  if (!Number.isInteger(parsedPort) || parsedPort < 0 || parsedPort > 65_535) {
    throw new OperatorError("port must be an integer from 0 to 65535");
  }
  return { ip: bytes, port: parsedPort };
}
