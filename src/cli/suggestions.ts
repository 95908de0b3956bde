import { findClosestMatch } from "../base/input/suggest.ts";

/**
 * For each command, the names that users are likely to try instead: the opposite of another command,
 * or the equivalent in Consul, kubectl, HAProxy, nginx or systemctl.
 */
const commandSynonyms: Readonly<Record<string, readonly string[]>> = {
  agent: ["start", "serve", "server", "daemon"],
  join: ["rejoin", "connect", "add", "register"],
  leave: ["stop", "quit", "exit", "shutdown", "unjoin", "disconnect"],
  "config check": ["validate", "check", "configtest", "config validate", "config test"],
  "config show": ["config view", "config get", "config list", "config dump", "config print"],
  members: ["nodes", "node", "list", "ls", "get", "peers", "catalog"],
  "members -watch": ["watch"],
  why: ["describe", "explain", "events", "history"],
  event: ["fire", "broadcast"],
  query: ["exec"],
  info: ["stats", "stat", "cluster-info"],
  monitor: ["log", "logs", "tail"],
  resolve: ["dns", "dig", "lookup"],
  reachability: ["ping"],
  drain: ["cordon", "lb drain"],
  maint: ["maintenance", "disable", "down", "unready", "lb maint", "lb disable"],
  ready: ["undrain", "uncordon", "unmaint", "enable", "up", "lb ready", "lb undrain", "lb enable"],
  "lb status": ["lb show", "lb stat", "lb stats", "lb list"],
  "lb apply": ["apply", "lb sync", "lb reload"],
  "lb diff": ["diff", "lb plan"],
  "lb pause": ["pause", "lb stop", "lb freeze"],
  "lb resume": ["resume", "unpause", "lb unpause", "lb start", "lb unfreeze"],
  "lb prefer none": ["lb unprefer"],
  "lb override MEMBER none": ["lb unoverride"],
  doctor: ["debug", "diagnose", "troubleshoot"],
  health: ["status", "healthcheck"],
  handlers: ["handlers list", "handlers status"],
  "handlers rerun": ["handlers retry", "handlers replay"],
  tags: ["label", "annotate"],
  "tags -delete": ["untag"],
  keys: ["keyring"],
  "force-leave": ["remove", "rm", "delete", "evict", "prune", "deregister"],
};

/**
 * For each flag, the names that users are likely to try instead. An entry applies only to commands
 * that have the flag.
 */
const flagSynonyms: Readonly<Record<string, readonly string[]>> = {
  delete: ["unset", "remove"],
  remove: ["uninstall", "delete"],
  format: ["o", "output", "json"],
  tag: ["l", "selector", "label", "node-meta"],
  "rpc-addr": ["http-addr", "address", "server"],
  "rpc-auth": ["token"],
  watch: ["w", "follow"],
};

/**
 * Returns the command that the user probably meant by the unknown command `input`, such as `undrain`
 * or `lb statsu`. `siblings` are the valid names for the last word of `input`.
 */
export function suggestCommand(input: string, siblings: readonly string[]): string | undefined {
  const [synonym] = findSynonyms(commandSynonyms, input);
  if (synonym !== undefined) return synonym;
  const parent = input.slice(0, input.indexOf(" ") + 1);
  const match = suggestSpelling(input.slice(parent.length), siblings);
  return match === undefined ? undefined : parent + match;
}

/** Returns the entry of `flags` that the user probably meant by the unknown flag `input`. */
export function suggestFlag(input: string, flags: readonly string[]): string | undefined {
  const synonym = findSynonyms(flagSynonyms, input).find((flag) => flags.includes(flag));
  return synonym ?? suggestSpelling(input, flags);
}

function findSynonyms(table: typeof commandSynonyms, input: string): string[] {
  return Object.keys(table).filter((name) => table[name]?.includes(input.toLowerCase()));
}

/**
 * Returns the name closest in spelling to `input`. Opposites are excluded, so that `undrain` is
 * never corrected to `drain`.
 */
function suggestSpelling(input: string, names: readonly string[]): string | undefined {
  const candidates = names.filter((name) => !areOpposites(input.toLowerCase(), name));
  return findClosestMatch(input, candidates);
}

const negation = /^(un|no|disable)-?/;

/** Whether exactly one of the names is negated, as in `undrain` or `-disable-compression`. */
function areOpposites(a: string, b: string): boolean {
  const getStem = (name: string) => name.replace(negation, "").replace(/^enable-?/, "");
  return negation.test(a) !== negation.test(b) && getStem(a) === getStem(b);
}
