import { listFieldPaths } from "../live/sample.js";
import type { JsonSurface } from "./derive.js";

/** Routes whose response is not JSON. */
const nonJsonRoutes = ["GET /", "GET /metrics"];

/** Fields that have no fixed shape. */
const allowedOpaque = [
  // The value of a setting is whatever the configuration file has for its key.
  "gossipd config show | .*.value: opaque",
];

/**
 * Compares the derived JSON with the interfaces observed on the running release, and returns one
 * message for each item that the derivation misses.
 */
export function findCoverageGaps(json: JsonSurface, observed: readonly string[]): string[] {
  const lines = new Set(json.lines);
  const outputs = new Set(json.lines.map((line) => line.split(" | ")[0]));
  const capture = (pattern: RegExp) => observed.flatMap((line) => pattern.exec(line)?.[1] ?? []);
  const commands = capture(/^flag (.+) -format VALUE$/).map((command) => `gossipd ${command}`);
  const routes = capture(/^http ([A-Z]+ \/\S*) gives 200$/);
  const kinds = capture(/^http \w+\.kind may be (".*")$/);
  const gaps = [
    ...[...commands, ...routes]
      .filter((name) => !outputs.has(name) && !nonJsonRoutes.includes(name))
      .map((name) => `${name} has no matching entry in json/outputs.ts`),
    ...json.unlistedSites.map((site) => `${site} serializes JSON that is not in json/outputs.ts`),
    ...json.lines
      .filter((line) => line.endsWith(": opaque") && !allowedOpaque.includes(line))
      .map((line) => `${line} (give it a type that names its fields)`),
    ...kinds
      .filter((kind) => !json.lines.some((line) => line.endsWith(`.kind = ${kind}`)))
      .map((kind) => `the OpenAPI document has the kind ${kind}, but no derived output does`),
  ];
  // Every event kind in the event history also appears in the OpenAPI document, the event stream and
  // the `gossipd-why` response.
  const historyPrefix = "GET /v1/chronicle | .entries[].deed.kind = ";
  for (const line of json.lines.filter((fact) => fact.startsWith(historyPrefix))) {
    const kind = line.slice(historyPrefix.length);
    if (!observed.includes(`http Deed.kind may be ${kind}`))
      gaps.push(`the OpenAPI document lacks the event kind ${kind}`);
    for (const prefix of [
      "GET /v1/events | .deed.deed.kind",
      "gossipd-why response | .items[][0]",
    ]) {
      const expected = `${prefix} = ${kind}`;
      if (!lines.has(expected)) gaps.push(`${expected} is missing`);
    }
  }
  if (commands.length === 0 || routes.length === 0 || kinds.length === 0) {
    gaps.push("the running agent listed no commands, routes or event kinds");
  }
  return gaps;
}

/**
 * Returns the fields of a real document that are missing from the lines derived for the output
 * `name`.
 */
export function findUnderivedFields(json: JsonSurface, name: string, sample: unknown): string[] {
  const patterns = json.lines
    .filter((line) => line.startsWith(`${name} | `) && !line.includes(" = "))
    .map((line) => toPattern(line.slice(`${name} | `.length)));
  const fields = new Set(listFieldPaths(sample));
  return [...fields]
    .filter((path) => !patterns.some((pattern) => pattern.test(path)))
    .map((path) => `${name} | ${path}`);
}

/** A `*` matches one key, which can contain a dot, as the setting `mdns.interface` does. */
function toPattern(fact: string): RegExp {
  const [path = "", type] = fact.replaceAll(/\{.*?\}/g, "").split(": ");
  const source = path.replaceAll(/[.[\]]/g, "\\$&").replaceAll("*", "(\\w+\\.)?[^.]+");
  return new RegExp(type === "opaque" ? `^${source}` : `^${source}$`);
}
