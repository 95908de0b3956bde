import { OperatorError } from "../errors.ts";

/** What `-remote-control` can allow other members to do to an agent. */
export const remoteControlKinds = ["lb", "state", "keys", "events", "queries"] as const;

export type RemoteControlKind = (typeof remoteControlKinds)[number];

/**
 * The built-in queries, and the kind of remote control that each requires. An `unrestricted` query
 * changes no balancer, state or key, and reveals no secret.
 *
 * The agent answers only the queries in this table itself, so a new one has to be classified.
 */
const builtinQueries = {
  _serf_ping: "unrestricted",
  _serf_conflict: "unrestricted",
  "_serf_list-keys": "keys",
  "_serf_install-key": "keys",
  "_serf_use-key": "keys",
  "_serf_remove-key": "keys",
  "gossipd-reach": "unrestricted",
  "gossipd-view": "unrestricted",
  "gossipd-why": "unrestricted",
  "lb-drained": "unrestricted",
  "lb-status": "unrestricted",
  "lb-order": "lb",
  "lb-state": "state",
  "lb-state-stored": "unrestricted",
} as const satisfies Record<string, RemoteControlKind | "unrestricted">;

export type BuiltinQueryName = keyof typeof builtinQueries;

export function isBuiltinQuery(name: string): name is BuiltinQueryName {
  return Object.hasOwn(builtinQueries, name);
}

/** Returns the kind of remote control that a query from another member requires. */
export function classifyQuery(name: string): (typeof builtinQueries)[BuiltinQueryName] | "queries" {
  return isBuiltinQuery(name) ? builtinQueries[name] : "queries";
}

/** Returns the kinds that a value of `-remote-control` allows. Throws {@link OperatorError}. */
export function parseRemoteControl(text: string): readonly RemoteControlKind[] {
  if (text === "all") return remoteControlKinds;
  if (text === "none") return [];
  return text.split(",").map((item) => parseKind(item.trim()));
}

/** Returns the error with which `member` refuses a command. Other agents match this text. */
export function formatRefusal(member: string, kind: RemoteControlKind): string {
  return `refused because -remote-control does not allow "${kind}"; run the command on ${member}`;
}

function parseKind(text: string): RemoteControlKind {
  const kind = remoteControlKinds.find((candidate) => candidate === text);
  if (kind !== undefined) return kind;
  const problem =
    text === "all" || text === "none"
      ? `"${text}" cannot be part of a list`
      : `unknown kind ${JSON.stringify(text)}`;
  throw new OperatorError(
    `-remote-control (remote_control): ${problem} (expected all, none, or a comma-separated list of: ${remoteControlKinds.join(", ")})`,
  );
}
