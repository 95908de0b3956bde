import { groupBy, weakMemoize } from "../../../../base/collections.js";
import { type DesiredPool, type DesiredServer, getServerKey } from "../../../model/state.js";
import { computeShortHash } from "../../../model/text-hash.js";
import {
  type ConfigSection,
  findEffectiveDirective,
  type PoolLocation,
} from "../config/parsed-config.js";
import {
  appendCookieOption,
  buildNamedServerLines,
  freeSlotAddress,
  type ServerLine,
  toServerLine,
} from "../config/server-lines.js";
import { getOptionValue, parseWeightOption, removeOptions } from "../config/server-options.js";
import { type BlockEntry, isHandWritten, type StaticEntry } from "./block-entries.js";

// A member that has the address of a static server takes over that server's line. The line keeps
// its name, position and options, because clients can observe all three: `use-server`, `track` and
// stick tables refer to the name, and the position determines the server's ID and its share of a
// hash. For the same reason, the line stays when its member is gone. It is then disabled until the
// member returns or the operator deletes it.

export interface AdoptionRequest {
  readonly pool: DesiredPool;
  readonly location: PoolLocation;
  readonly entries: readonly BlockEntry[];
  /** Weight of a new line that has none. */
  readonly implicitWeight: number;
  /** Returns true if a server that has left the pool may still have connections. */
  isBusy(name: string): boolean;
}

/**
 * Returns the block's entries after members have claimed their lines and the static servers that
 * are no longer wanted have been removed. Weights are nominal.
 */
export function adoptLines(request: AdoptionRequest): readonly BlockEntry[] {
  const { pool, implicitWeight } = request;
  const kept = new Set(pool.staticServers?.map(({ line }) => line));
  const entries = appendMissingLines(request, kept);
  const owners = assignOwners(pool, entries, kept);
  const lastOwned = entries.findLastIndex((entry) => owners.has(entry));
  return entries.flatMap((entry, index): BlockEntry | [] => {
    const owner = owners.get(entry);
    if (entry.kind === "adopted") {
      const line = owner ? assignLine(entry.line, owner) : releaseLine(entry.line, request);
      return { kind: "adopted", line };
    }
    if (entry.kind !== "static") return entry;
    const line = toAdoptedLine(entry, implicitWeight);
    if (owner !== undefined) return { kind: "adopted", line: assignLine(line, owner) };
    if (kept.has(entry.server.line) || (entry.declared.disabled && kept.size > 0)) return entry;
    const isNeeded = !entry.isTemplate && isLineNeeded(line.name, request, index < lastOwned);
    return isNeeded ? { kind: "adopted", line } : [];
  });
}

/** Returns the member that each adopted or newly claimed line belongs to. */
function assignOwners(
  { servers }: DesiredPool,
  entries: readonly BlockEntry[],
  kept: ReadonlySet<string>,
): ReadonlyMap<BlockEntry, DesiredServer> {
  const owners = new Map<BlockEntry, DesiredServer>();
  if (!entries.some(isHandWritten)) return owners;
  const unassigned = new Set(servers);
  const positions = new Map(servers.map((server, index) => [server, index]));
  /** Gives `entry` to the first member of the pool that is among `candidates` and has no line. */
  const assign = (entry: BlockEntry, candidates: readonly DesiredServer[]): void => {
    const [owner] = candidates
      .filter((server) => unassigned.has(server))
      .sort((a, b) => (positions.get(a) ?? 0) - (positions.get(b) ?? 0));
    if (owner === undefined || owners.has(entry)) return;
    owners.set(entry, owner);
    unassigned.delete(owner);
  };
  const indexBy = (getKey: (server: DesiredServer) => string | undefined) => {
    const groups = groupBy(servers, getKey);
    return (key: string | undefined): readonly DesiredServer[] =>
      (key === undefined ? undefined : groups.get(key)) ?? [];
  };
  const withKey = indexBy(getServerKey);
  const withNode = indexBy(({ node }) => node);
  const withIp = indexBy(({ ip }) => ip);
  const withLine = indexBy(({ inheritedLine }) => inheritedLine);
  const withLineName = indexBy(({ inheritedLine }) => inheritedLine?.split(/\s+/)[1]);
  const withOwnLine = new Set(
    entries.flatMap((entry) => (entry.kind === "generated" ? getServerKey(entry.line) : [])),
  );
  for (const entry of entries) {
    if (entry.kind === "adopted") assign(entry, withKey(getServerKey(entry.line)));
  }
  for (const entry of entries) {
    if (entry.kind === "static" && !kept.has(entry.server.line)) {
      const candidates = [...withLine(entry.server.line), ...withIp(entry.server.host)];
      assign(
        entry,
        candidates.filter((server) => hasClaimed(server, entry)),
      );
    }
    if (entry.kind !== "adopted") continue;
    const { name, node, previousOwner } = entry.line;
    const formerOwners = [...withNode(node ?? previousOwner), ...withLineName(name)];
    assign(
      entry,
      formerOwners.filter((server) => !withOwnLine.has(getServerKey(server))),
    );
  }
  return owners;
}

/** Adds a line for each member that has inherited options from a line that no longer exists. */
function appendMissingLines(
  { entries, pool }: AdoptionRequest,
  kept: ReadonlySet<string>,
): readonly BlockEntry[] {
  const owned = new Set(assignOwners(pool, entries, kept).values());
  const inheritors = pool.servers.filter(
    (server) => server.inheritedOptions !== undefined && !owned.has(server),
  );
  const ownedOptions = new Set([...owned].map(({ inheritedOptions }) => inheritedOptions));
  const cookies = new Set(
    entries.map(
      (entry) => entry.kind === "adopted" && getOptionValue(entry.line.options, "cookie"),
    ),
  );
  const added = buildNamedServerLines(inheritors, { salt: "adopted" }).map((line, index) => {
    const inherited = inheritors[index]?.inheritedOptions ?? "";
    // Several members inherit from a line whose host name has several addresses. Each of them needs
    // its own ID and cookie.
    const shared = removeOptions(inherited, ["weight", "id", "guid", "cookie"], stateFlags);
    const cookie = getOptionValue(inherited, "cookie");
    const isTaken = cookies.has(cookie) || ownedOptions.has(inherited);
    cookies.add(cookie);
    const options =
      cookie === undefined
        ? shared
        : appendCookieOption(shared, isTaken ? computeShortHash(line.name) : cookie);
    const adopted = { weight: parseWeightOption(inherited) };
    return { kind: "adopted", line: { ...line, options, adopted } } as const;
  });
  return [...entries, ...added];
}

function hasClaimed(member: DesiredServer, { server }: StaticEntry): boolean {
  if (member.inheritedLine !== undefined) return member.inheritedLine === server.line;
  const hasAddress = member.ip === server.host && member.port === (server.port ?? member.port);
  return hasAddress && member.inheritedOptions !== undefined;
}

/** The options that gossipd sets according to the member's state. */
const stateFlags = ["disabled", "enabled"];

/** Converts a static line to an adopted line that has no member. */
function toAdoptedLine({ declared, server }: StaticEntry, implicitWeight: number): ServerLine {
  // A `default-server` line inside the block can give this line a weight that later lines lack.
  const { weight = 1 } = declared;
  const id = Number(getOptionValue(server.options, "id")) || undefined;
  const hasOwnWeight =
    weight !== implicitWeight || getOptionValue(server.options, "weight") !== undefined;
  return {
    ...{ name: declared.name, ...freeSlotAddress, id, weight: undefined },
    options: removeOptions(server.options, id ? ["id", "weight"] : ["weight"], stateFlags),
    ...{ disabled: true, node: undefined, adopted: { weight: hasOwnWeight ? weight : undefined } },
  };
}

function assignLine(line: ServerLine, owner: DesiredServer): ServerLine {
  return { ...toServerLine(owner, line), previousOwner: undefined };
}

/** Disables a line whose member is gone. It keeps its address until its connections have ended. */
function releaseLine(line: ServerLine, { isBusy }: AdoptionRequest): ServerLine {
  if (line.node !== undefined && isBusy(line.name)) return { ...line, disabled: true };
  return vacateLine(line);
}

/** Removes the member and its address from an adopted line. */
export function vacateLine(line: ServerLine): ServerLine {
  const previousOwner = line.node ?? line.previousOwner;
  const unowned = { weight: undefined, disabled: true, node: undefined, previousOwner };
  return { ...line, ...freeSlotAddress, ...unowned };
}

/**
 * Returns true if removing a static line would make the config invalid, or would renumber adopted
 * servers on a consistent hash ring.
 */
function isLineNeeded(name: string, { location }: AdoptionRequest, precedesOwned: boolean) {
  const { section, allSections } = location;
  if (precedesOwned && findEffectiveDirective(section, "hash-type")?.words[1] === "consistent")
    return true;
  return listReferencedServers(allSections).has(`${section.name}/${name}`);
}

/** Returns the `BACKEND/SERVER` of each server that a directive refers to. */
const listReferencedServers = weakMemoize((sections: readonly ConfigSection[]) => {
  const targets = sections.flatMap(({ name, directives }) =>
    directives
      .flatMap(({ words }) => listServerReferences(words))
      .map((target) => (target.includes("/") ? target : `${name}/${target}`)),
  );
  return new Set(targets);
});

/**
 * Returns the `[BACKEND/]SERVER` arguments of `track`, `use-server` and sample fetches such as
 * `srv_is_up`.
 */
function listServerReferences(words: readonly string[]): readonly string[] {
  return words.flatMap((word, index) =>
    word === "track" || word === "use-server"
      ? (words[index + 1] ?? [])
      : Array.from(word.matchAll(/\bsrv_\w+\(([^,)]+)/g), ([, target = ""]) => target),
  );
}
