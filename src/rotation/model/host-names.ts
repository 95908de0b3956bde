import { maxDnsNameLength } from "../../base/text/dns-name.ts";

const labelPattern = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/;

/** Returns true for one lower-case DNS label (RFC 1123, section 2.1). */
export function isDnsLabel(text: string): boolean {
  return labelPattern.test(text);
}

/** Returns true for a lower-case host name without a port or a trailing dot. */
export function isHostName(text: string): boolean {
  return text.length <= maxDnsNameLength && text.split(".").every(isDnsLabel);
}

/** Converts only ASCII letters, because `toLowerCase` turns the Kelvin sign into "k". */
export function toLowerCaseHost(text: string): string {
  return text.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
}

/** Returns true for a host name, or for one whose first label is the wildcard `*`. */
export function isHostPattern(text: string): boolean {
  return isHostName(text.replace(/^\*\./, "x."));
}

/** Returns the host that `pattern` gives to `label`, or undefined if it has no wildcard. */
export function expandHostPattern(pattern: string, label: string): string | undefined {
  return pattern.startsWith("*.") ? `${label}${pattern.slice(1)}` : undefined;
}

/** Returns true if `host` matches. As in a TLS certificate, `*` matches exactly one label. */
export function matchesHostPattern(pattern: string, host: string): boolean {
  const [label = ""] = host.split(".", 1);
  return host === (expandHostPattern(pattern, label) ?? pattern);
}
