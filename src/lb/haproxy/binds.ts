import { canonicalIp, formatHostPort } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import { tryListen } from "../../system/listeners.js";
import type { Directive } from "./config-text.js";

/** A list of `bind` directives in file order. */
export type Binds = readonly Directive[];

/** One TCP address of a `bind` line. */
export interface ListenAddress {
  /** IP address or host name. `0.0.0.0` and `::` are wildcards. */
  readonly host: string;
  readonly port: number;
  readonly line: number;
  /** Whether `::` excludes IPv4. */
  readonly ipv6Only: boolean;
}

/** Maximum number of ports that are tested per port range. */
const mostOfRange = 256;

/** Address families and `bind` options that cannot be tested with a plain TCP listen. */
const untried = /^(unix|abns|abnsz|fd|sockpair|udp[46]?|quic[46]|uxst|rhttp)@|^\//;
const elsewhere = ["transparent", "interface", "namespace"];

/** Returns the testable TCP addresses of a `bind` directive. */
export function bindAddresses({ words, line }: Directive): readonly ListenAddress[] {
  if (words.slice(2).some((word) => elsewhere.includes(word))) return [];
  const ipv6Only = !words.includes("v4v6");
  return (words[1] ?? "").split(",").flatMap((written) => {
    if (written === "" || untried.test(written)) return [];
    const isIpv6 = /^(ipv6|tcp6)@/.test(written);
    const text = written.replace(/^(ipv4|ipv6|tcp|tcp4|tcp6)@/, "");
    const end = text.lastIndexOf(":");
    const range = text.slice(end + 1);
    const [first = Number.NaN, last = first] = range.split("-").map(Number);
    if (end < 0 || !(first >= 1 && last >= first && last <= 65_535)) return [];
    const named = text.slice(0, end);
    const all = isIpv6 ? "::" : "0.0.0.0";
    const host = named === "" || named === "*" ? all : (canonicalIp(named) ?? named);
    const length = Math.min(last - first + 1, mostOfRange);
    return Array.from({ length }, (_, index) => ({ host, port: first + index, line, ipv6Only }));
  });
}

/**
 * Returns a position-independent key for a `bind` directive. Directives with equal keys listen
 * identically.
 */
export function formOf({ words }: Directive): string {
  return words.join(" ");
}

/** Inverse of {@link formatBind}. The line number is lost. */
export function parseForm(form: string): Directive {
  return { line: 0, words: form.split(" ") };
}

/** Returns the multiset difference of `lines` and `excluded`. */
export function notAmong(lines: Binds, others: Binds): Binds {
  const left = others.map(formOf);
  return lines.filter((line) => {
    const index = left.indexOf(formOf(line));
    if (index >= 0) left.splice(index, 1);
    return index < 0;
  });
}

/**
 * Returns the `bind` directives that are in effect: those in `live` (the last configuration known
 * to be loaded), plus those in `next` that the operator has loaded since. The process's
 * `listeningPorts`, if available, show which ones those are.
 */
export function bindsInForce(live: Binds, next: Binds, listens?: ReadonlySet<number>): Binds {
  const portsOf = (bind: Directive): readonly number[] =>
    bindAddresses(bind).map(({ port }) => port);
  const before = new Set(live.flatMap(portsOf));
  const isEach = (bind: Directive, is: (port: number) => boolean): boolean =>
    portsOf(bind).length > 0 && portsOf(bind).every(is);
  return [
    ...live.filter((bind) => !isEach(bind, (port) => listens?.has(port) === false)),
    // Listening ports cannot reveal a change that affects only the options of a directive.
    ...next.filter((bind) =>
      isEach(bind, (port) => listens?.has(port) === true && !before.has(port)),
    ),
  ];
}

/**
 * Rejects a configuration whose `bind` directives differ from the live ones. Membership never
 * changes them, so a difference indicates a costly template error.
 */
export function refuseBindChanges(next: Binds, live: Binds, file: string): void {
  const [change] = [
    ...notAmong(next, live).map((bind) => `line ${bind.line}: ${quotedBind(bind)} is new`),
    ...notAmong(live, next).map((bind) => `${quotedBind(bind)} is gone`),
  ];
  if (change === undefined) return;
  throw new OperatorError(
    `${file}, ${change}: bind lines are not changed unless "allow_bind_changes" is true`,
  );
}

function quotedBind(bind: Directive): string {
  return JSON.stringify(formOf(bind).slice(0, 120));
}

/**
 * Briefly listens on each address that is in `next` but not in `live`, to verify that HAProxy can
 * bind it. `haproxy -c` does not test this, and a reload with an occupied address refuses all
 * connections for 2 s. Throws OperatorError.
 */
export async function tryBinds(next: Binds, live: Binds, file: string): Promise<void> {
  const held = live.flatMap(bindAddresses);
  for (const address of notAmong(next, live).flatMap(bindAddresses)) {
    if (held.some((other) => overlaps(address, other))) continue;
    const code = await tryListen(address);
    const what = faultTexts[code ?? ""];
    if (what === undefined) continue;
    throw new OperatorError(
      `${file}, line ${address.line}: cannot listen on ${formatHostPort(address.host, address.port)}: ${what}; it was not loaded, since all connections would be refused while HAProxy tries`,
    );
  }
}

/**
 * Listen errors that HAProxy would also hit. Permission errors (ports below 1024) are excluded,
 * because its master may be privileged.
 */
const faultTexts: Readonly<Record<string, string>> = {
  EADDRINUSE: "another program has it",
  EADDRNOTAVAIL: "this machine has no such address",
  EAFNOSUPPORT: "this machine has no such kind of address",
  ENOTFOUND: "there is no such name",
  EINVAL: "it is no address to listen on",
};

/**
 * Returns true if the addresses overlap. A new HAProxy process can share such an address with the
 * old one.
 */
function overlaps(one: ListenAddress, other: ListenAddress): boolean {
  const isAny = (host: string): boolean => host === "0.0.0.0" || host === "::";
  return (
    one.port === other.port && (one.host === other.host || isAny(one.host) || isAny(other.host))
  );
}
