import { readTextFileIfExists } from "../files/read-text.ts";

/**
 * Go's built-in service names, which also work without /etc/services, as in minimal container
 * images.
 */
const wellKnownPorts: Readonly<Record<string, number>> = {
  ftp: 21,
  ssh: 22,
  telnet: 23,
  smtp: 25,
  gopher: 70,
  http: 80,
  pop3: 110,
  imap2: 143,
  imap3: 220,
  https: 443,
  submissions: 465,
  ftps: 990,
  imaps: 993,
  pop3s: 995,
};

/**
 * Parses the port part of a TCP address: a number (not range-checked), a case-insensitive service
 * name from /etc/services, or an empty string for port 0. Returns undefined for an unknown service
 * name.
 */
export function parsePortOrService(text: string): number | undefined {
  if (/^\+?\d*$/.test(text)) return Number(text.replace("+", ""));
  const name = text.toLowerCase();
  if (Object.hasOwn(wellKnownPorts, name)) return wellKnownPorts[name];
  for (const line of (readTextFileIfExists("/etc/services") ?? "").split("\n")) {
    const [service = "", port = "", ...aliases] = line.replace(/#.*/, "").split(/\s+/);
    const matches = [service, ...aliases].some((alias) => alias.toLowerCase() === name);
    if (matches && port.endsWith("/tcp")) return Number.parseInt(port, 10);
  }
  return undefined;
}
