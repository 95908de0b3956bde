import { canonicalIp, formatHostPort } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import { tryListening } from "../../system/listeners.js";
import type { Directive } from "./config-text.js";

/** `bind` lines, in the order of their file. */
export type Binds = readonly Directive[];

/** One TCP address of a `bind` line. */
export interface ListenAddress {
  /** An address or a name; `0.0.0.0` and `::` are all of the machine's. */
  readonly host: string;
  readonly port: number;
  readonly line: number;
  /** `::` without IPv4 beside it. */
  readonly ipv6Only: boolean;
}

/** Of one range; a line with more is tried no further. */
const mostOfRange = 256;

/** Addresses of other kinds, and lines whose options make an address mean something else elsewhere. */
const untried = /^(unix|abns|abnsz|fd|sockpair|udp[46]?|quic[46]|uxst|rhttp)@|^\//;
const elsewhere = ["transparent", "interface", "namespace"];

/** What HAProxy would listen on by this line, as far as we can try it. */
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

/** The line without its number: two of one form listen in the same way. */
export function formOf({ words }: Directive): string {
  return words.join(" ");
}

/** A line of that form, wherever it stood. */
export function parseForm(form: string): Directive {
  return { line: 0, words: form.split(" ") };
}

/** Those of `lines` that `others` do not have; of equal ones as many as there are more. */
export function notAmong(lines: Binds, others: Binds): Binds {
  const left = others.map(formOf);
  return lines.filter((line) => {
    const index = left.indexOf(formOf(line));
    if (index >= 0) left.splice(index, 1);
    return index < 0;
  });
}

/**
 * The lines by which HAProxy listens: those of `live`, which was loaded last as far as is known, and those of `next`
 * that its owner had it load since. The ports at which it `listens` tell that, if the system shows them.
 */
export function bindsInForce(live: Binds, next: Binds, listens?: ReadonlySet<number>): Binds {
  const portsOf = (bind: Directive): readonly number[] =>
    bindAddresses(bind).map(({ port }) => port);
  const before = new Set(live.flatMap(portsOf));
  const isEach = (bind: Directive, is: (port: number) => boolean): boolean =>
    portsOf(bind).length > 0 && portsOf(bind).every(is);
  return [
    ...live.filter((bind) => !isEach(bind, (port) => listens?.has(port) === false)),
    // The ports do not show whether only the options of a line have changed.
    ...next.filter((bind) =>
      isEach(bind, (port) => listens?.has(port) === true && !before.has(port)),
    ),
  ];
}

/**
 * Refuses a text that listens elsewhere than HAProxy does: members never change that, so it is a mistake in a
 * template, and a costly one.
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
 * Listens for a moment on what is new in `next`, to see whether HAProxy could. Its checker does not try, and a reload
 * with an address that another program has costs 2 s in which every connection is refused. HAProxy listens
 * by `live` already. Throws OperatorError.
 */
export async function tryBinds(next: Binds, live: Binds, file: string): Promise<void> {
  const held = live.flatMap(bindAddresses);
  for (const address of notAmong(next, live).flatMap(bindAddresses)) {
    if (held.some((other) => overlaps(address, other))) continue;
    const code = await tryListening(address);
    const what = faultTexts[code ?? ""];
    if (what === undefined) continue;
    throw new OperatorError(
      `${file}, line ${address.line}: cannot listen on ${formatHostPort(address.host, address.port)}: ${what}; it was not loaded, since all connections would be refused while HAProxy tries`,
    );
  }
}

/**
 * The errors that HAProxy would meet as well. A lack of rights (to a port below 1024) is none of them: its
 * master may have those rights.
 */
const faultTexts: Readonly<Record<string, string>> = {
  EADDRINUSE: "another program has it",
  EADDRNOTAVAIL: "this machine has no such address",
  EAFNOSUPPORT: "this machine has no such kind of address",
  ENOTFOUND: "there is no such name",
  EINVAL: "it is no address to listen on",
};

/** HAProxy itself has it: a new process shares it with the old one. */
function overlaps(one: ListenAddress, other: ListenAddress): boolean {
  const isAny = (host: string): boolean => host === "0.0.0.0" || host === "::";
  return (
    one.port === other.port && (one.host === other.host || isAny(one.host) || isAny(other.host))
  );
}
