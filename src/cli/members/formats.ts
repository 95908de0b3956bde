import type { LiquidError } from "liquidjs";
import { formatAddress, formatIp } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";
import { countOccurrences } from "../../base/collections.ts";
import { getErrorMessage, OperatorError, withErrorPrefix } from "../../base/errors.ts";
import { stripLiquidPosition } from "../../base/input/liquid-errors.ts";
import { sortEntriesByKey } from "../../base/text/compare-strings.ts";
import { isHostLabel, maxDnsNameLength } from "../../base/text/dns-name.ts";
import { shellQuote } from "../../base/text/shell-words.ts";
import { readTextFile } from "../../system/files/read-text.ts";
import type { ParsedArgs } from "../command.ts";
import { escapeControlCharacters, escapeJsonCharacter, toSortedObject } from "../output.ts";

export interface FormattedMembers {
  readonly text: string;
  /** One warning for each member or tag that was omitted from the output. */
  readonly warnings: readonly string[];
}

/** Renders members in one of the machine-readable formats that Serf does not have. */
export async function formatMembersAs(
  members: readonly Member[],
  format: "csv" | "hosts" | "env" | "template",
  args: ParsedArgs,
): Promise<FormattedMembers> {
  if (format === "csv") return { text: formatMembersCsv(members), warnings: [] };
  if (format === "hosts") return formatMembersAsHostsFile(members, args.string("domain"));
  if (format === "env") return formatMembersAsShellVariables(members);
  return { text: await renderMembersTemplate(members, args.string("template")), warnings: [] };
}

const csvColumns = ["name", "ip", "port", "status", "protocol", "tags"] as const;

/**
 * Renders members as RFC 4180 CSV, with a header and one line per member. Tags are a single JSON
 * cell. Control characters in names are escaped as in the text format, and a name that looks like a
 * spreadsheet formula is prefixed with an apostrophe.
 */
export function formatMembersCsv(members: readonly Member[]): string {
  const rows = members.map(({ name, address, status, delegate, tags }) => [
    escapeFormula(escapeControlCharacters(name)),
    formatIp(address.ip),
    String(address.port),
    status,
    String(delegate.current),
    escapeControlCharacters(JSON.stringify(toSortedObject(tags))),
  ]);
  return [csvColumns, ...rows].map((row) => `${row.map(quoteCsvCell).join(",")}\r\n`).join("");
}

function quoteCsvCell(text: string): string {
  return /[",\r\n]|^ | $/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

function escapeFormula(text: string): string {
  return /^[=+@-]/.test(text) ? `'${text}` : text;
}

/** Host names that have a special meaning on every machine. */
const reservedHostPattern = /^(localhost|.*\.localhost|localhost\..*|broadcasthost|ip6-.*)$/;

/**
 * Renders members as /etc/hosts lines. Node names are untrusted, so invalid and reserved host names
 * are omitted. So are dotted names outside `domain`, because any member could call itself
 * `www.example.com`. Resolvers ignore case, so among names that differ only in case, only the
 * lower-case one is kept.
 */
export function formatMembersAsHostsFile(
  members: readonly Member[],
  domain?: string,
): FormattedMembers {
  const suffix = domain === undefined ? undefined : parseDomainSuffix(domain);
  const counts = countOccurrences(members.map(({ name }) => name.toLowerCase()));
  const warnings: string[] = [];
  const lines: string[] = [];
  for (const { name, address } of members) {
    const problem = findHostNameProblem(name, suffix, counts);
    if (problem === undefined) lines.push(`${formatIp(address.ip)}\t${name}\n`);
    else
      warnings.push(`skipping member ${JSON.stringify(escapeControlCharacters(name))}: ${problem}`);
  }
  return { text: lines.join(""), warnings };
}

/**
 * Normalises a domain suffix, so that `.example.internal` becomes `example.internal`. Throws {@link
 * OperatorError} if it is invalid.
 */
function parseDomainSuffix(text: string): string {
  const suffix = text.toLowerCase().replace(/^\./, "").replace(/\.$/, "");
  if (isHostName(suffix)) return suffix;
  throw new OperatorError(
    `-domain: invalid domain ${JSON.stringify(text)} (expected a name such as example.internal)`,
  );
}

function findHostNameProblem(
  name: string,
  domain: string | undefined,
  counts: ReadonlyMap<string, number>,
): string | undefined {
  const lower = name.toLowerCase();
  // Resolvers interpret names such as 10.1 and 0x7f000001 as IP addresses.
  if (!isHostName(name) || /(^|\.)(\d+|0x[\da-f]*)$/.test(lower)) return "not a valid host name";
  if (reservedHostPattern.test(lower)) return "reserved host name";
  if (lower.includes(".")) {
    if (domain === undefined) return "names that contain a dot require -domain";
    if (!lower.endsWith(`.${domain}`)) return `not in the domain ${domain}`;
  }
  if (name === lower || counts.get(lower) === 1) return undefined;
  return "name differs from another member's name only by case";
}

/**
 * Renders members as POSIX shell assignments for `eval`: the member count, all addresses, and each
 * member's name, address and tags, numbered from 1. Values are single-quoted, so the shell does not
 * interpret them. If several tags map to the same variable name, only the first is kept.
 */
export function formatMembersAsShellVariables(members: readonly Member[]): FormattedMembers {
  const warnings: string[] = [];
  const lines = [
    formatAssignment("GOSSIPD_MEMBERS", String(members.length)),
    formatAssignment(
      "GOSSIPD_ADDRESSES",
      members.map(({ address }) => formatAddress(address)).join(" "),
    ),
  ];
  for (const [index, { name, address, status, tags }] of members.entries()) {
    const prefix = `GOSSIPD_MEMBER_${index + 1}_`;
    const values = new Map([
      ["NAME", name],
      ["IP", formatIp(address.ip)],
      ["PORT", String(address.port)],
      ["STATUS", status],
    ]);
    for (const [key, value] of sortEntriesByKey(tags)) {
      const variable = `TAG_${key.toUpperCase().replace(/[^A-Z0-9_]/g, "_")}`;
      if (values.has(variable)) {
        const tag = JSON.stringify(escapeControlCharacters(key));
        warnings.push(
          `skipping tag ${tag} of ${escapeControlCharacters(name)}: another tag already maps to ${prefix}${variable}`,
        );
      } else values.set(variable, value);
    }
    for (const [variable, value] of values) lines.push(formatAssignment(prefix + variable, value));
  }
  return { text: lines.join(""), warnings };
}

function formatAssignment(variable: string, value: string): string {
  return `${variable}=${shellQuote(value)}\n`;
}

/**
 * LiquidJS resource limits: template length in characters, render time in milliseconds, and memory
 * allocations.
 */
const templateLimits = { parseLimit: 1_000_000, renderLimit: 5_000, memoryLimit: 50_000_000 };

/** Maximum number of tags and outputs. LiquidJS takes minutes to parse several hundred thousand. */
const maxTemplateTags = 10_000;

/**
 * Renders a LiquidJS template. `template` is either inline text, in which newline and tab escapes
 * are expanded, or `@FILE`. The template receives `members`, each with name, address (`ip:port`),
 * ip, port, status and tags. Output is escaped as in the text format unless it passes through the
 * `json`, `shell` or `raw` filter. Templates cannot read other files. Throws {@link OperatorError}
 * if the template is invalid.
 */
export async function renderMembersTemplate(
  members: readonly Member[],
  template: string | undefined,
): Promise<string> {
  if (template === undefined)
    throw new OperatorError("-format template requires -template TEXT or @FILE");
  const path = template.startsWith("@") ? template.slice(1) : undefined;
  const text =
    path === undefined
      ? template.replace(/\\n/g, "\n").replace(/\\t/g, "\t")
      : withErrorPrefix(`-template=${template}: cannot read file`, () => readTextFile(path));
  if ((text.match(/\{[{%]/g)?.length ?? 0) > maxTemplateTags) {
    throw new OperatorError(
      `${path ?? "-template"} has more than ${maxTemplateTags} Liquid tags and output expressions`,
    );
  }
  const { Liquid } = await import("liquidjs");
  const engine = new Liquid({
    strictVariables: true,
    strictFilters: true,
    lenientIf: true,
    ownPropertyOnly: true,
    // An empty template map prevents includes from reading the file system.
    templates: {},
    outputEscape: (value) => escapeControlCharacters(stringify(value)),
    ...templateLimits,
  });
  engine.registerFilter("json", {
    raw: true,
    handler: (value: unknown) =>
      JSON.stringify(value)?.replace(/[\u007f-\u009f\u2028\u2029]/g, escapeJsonCharacter),
  });
  engine.registerFilter("shell", {
    raw: true,
    handler: (value: unknown) => shellQuote(stringify(value)),
  });
  try {
    const output = String(
      engine.renderSync(engine.parse(text), { members: members.map(toTemplateModel) }),
    );
    return output === "" || output.endsWith("\n") ? output : `${output}\n`;
  } catch (error) {
    throw new OperatorError(`${path ?? "-template"}, ${describeTemplateError(error)}`, {
      cause: error,
    });
  }
}

function toTemplateModel({ name, address: endpoint, status, tags }: Member): object {
  const [address, ip] = [formatAddress(endpoint), formatIp(endpoint.ip)];
  return { name, address, ip, port: endpoint.port, status, tags: toSortedObject(tags) };
}

function stringify(value: unknown): string {
  if (typeof value === "string") return value;
  return value === undefined || value === null ? "" : (JSON.stringify(value) ?? "");
}

/** Returns the line number and message of a template error, without Liquid's source excerpt. */
function describeTemplateError(error: unknown): string {
  if (!(error instanceof Error) || !("token" in error))
    return escapeControlCharacters(getErrorMessage(error));
  const { token, originalError, message } = error as LiquidError;
  const [line] = token.getPosition();
  const reason = stripLiquidPosition(originalError?.message ?? message);
  return `line ${line}: ${escapeControlCharacters(reason)}`;
}

function isHostName(text: string): boolean {
  return text.length <= maxDnsNameLength && text.split(".").every(isHostLabel);
}
