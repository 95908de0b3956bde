import { statSync } from "node:fs";
import { dirname } from "node:path";
import { runIgnoringOperatorError } from "../../base/errors.ts";
import { quoteValue } from "../../base/input/input-mistakes.ts";
import { shellQuoteIfNeeded } from "../../base/text/shell-words.ts";
import { getPathKind, trySyscall } from "../../system/paths.ts";
import { defaultGossipPort, parseListenAddress, splitHostPort } from "../net/sockets/addresses.ts";
import type { Settings } from "./settings.ts";

/** A TCP listener and the flag that configures it. */
interface Listener {
  readonly flag: string;
  readonly host: string;
  readonly port: number;
}

const wildcardHosts: readonly string[] = ["", "0.0.0.0", "::"];

/** Maximum number of listeners that are compared with each other. */
const maxComparedListeners = 64;

/** Returns warnings for well-formed settings that conflict with each other or with the file system. */
export function findUnusableSettings(settings: Settings): string[] {
  const problems = [
    ...describeUnusablePaths(settings),
    ...describeKeyringMode(settings.keyringFile),
    ...describeEncryptionTransition(settings),
    ...describePortConflicts(settings),
  ];
  return problems.map((problem) => `Warning: ${problem}`);
}

/** Checks the paths of files that the agent creates itself, which do not have to exist yet. */
function describeUnusablePaths({ handlerJournal, httpAddr, tagsFile }: Settings): string[] {
  const sockets = httpAddr.filter((address) => address.startsWith("unix:/"));
  const paths = [
    { flag: "-tags-file", path: tagsFile },
    { flag: "-handler-journal", path: handlerJournal },
    ...sockets.map((address) => ({ flag: "-http-addr", path: address.slice("unix:".length) })),
  ].filter(({ path }) => path !== "");
  return paths.flatMap(({ flag, path }) => {
    if (getPathKind(path) === "directory")
      return `${flag}: ${quoteValue(path)} is a directory; specify a file path`;
    if (getPathKind(dirname(path)) === "directory") return [];
    return `${flag}: the directory of ${quoteValue(path)} does not exist; create it or correct the path`;
  });
}

/** Reports a keyring file that every user of the host may read or modify. */
function describeKeyringMode(path: string): string[] {
  const stats = trySyscall(() => statSync(path));
  if (stats === undefined || !stats.isFile() || (stats.mode & 0o006) === 0) return [];
  const access = (stats.mode & 0o004) === 0 ? "world-writable" : "world-readable";
  const mode = (stats.mode & 0o777).toString(8).padStart(4, "0");
  return [
    `keyring file ${path} is ${access} (mode ${mode}); run: chmod 600 ${shellQuoteIfNeeded(path)}`,
  ];
}

function describeEncryptionTransition(settings: Settings): string[] {
  if (settings.encryptVerifyIncoming) return [];
  if (settings.encryptKey === "" && settings.keyringFile === "")
    return ["encrypt_verify_incoming has no effect without a key; set encrypt_key or keyring_file"];
  return [
    settings.encryptVerifyOutgoing
      ? "encrypt_verify_incoming is false, so unencrypted gossip is accepted; set it to true once encrypt_verify_outgoing is true on every member"
      : "encrypt_verify_incoming and encrypt_verify_outgoing are false, so gossip is not encrypted; set encrypt_verify_outgoing to true once every member has the key",
  ];
}

function describePortConflicts(settings: Settings): string[] {
  const listeners = listListeners(settings).slice(0, maxComparedListeners);
  return listeners.flatMap((listener, index) => {
    const other = listeners.slice(0, index).find((earlier) => conflicts(earlier, listener));
    if (other === undefined) return [];
    return `${listener.flag} and ${other.flag} both use port ${listener.port}; give each listener its own port`;
  });
}

/** Omits invalid addresses, which are reported as errors. */
function listListeners({
  bind,
  dnsAddr,
  httpAddr,
  interface: name,
  rpcAddr,
}: Settings): Listener[] {
  const parse = (flag: string, text: string): Listener[] => {
    const address = runIgnoringOperatorError(() => parseListenAddress(flag, text, ""));
    return address === undefined ? [] : [{ flag, ...address }];
  };
  // With -iface, the gossip address is not known until the interface has been looked up.
  const gossip = name === "" ? runIgnoringOperatorError(() => splitHostPort(bind)) : undefined;
  return [
    ...(gossip
      ? [{ flag: "-bind", host: gossip.host, port: gossip.port ?? defaultGossipPort }]
      : []),
    ...parse("-rpc-addr", rpcAddr),
    ...httpAddr.flatMap((text) => parse("-http-addr", text)),
    ...dnsAddr.flatMap((text) => parse("-dns-addr", text)),
  ];
}

function conflicts(a: Listener, b: Listener): boolean {
  if (a.port !== b.port || a.port === 0) return false;
  if (a.host.includes(":") !== b.host.includes(":")) return false;
  return a.host === b.host || wildcardHosts.includes(a.host) || wildcardHosts.includes(b.host);
}
