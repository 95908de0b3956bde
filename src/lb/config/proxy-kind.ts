import { readFileSync, statSync } from "node:fs";
import { basename } from "node:path";
import { decodeAnyText } from "../../files/file-text.js";
import type { ProxyKind } from "./config.js";

/** As for all files of proxies. */
const mostBytes = 16 * 1024 * 1024;

/** Which proxy a configuration file is for, by its content or else its name; undefined if neither tells. */
export function guessKind(file: string): ProxyKind | undefined {
  const kind = kindOfText(textOf(file));
  if (kind !== undefined) return kind;
  const name = basename(file).toLowerCase();
  if (name.includes("haproxy")) return "haproxy";
  return name.includes("nginx") ? "nginx" : undefined;
}

/** A line that begins a section of HAProxy, or else a block of nginx, which has a brace. */
const headers =
  /^[ \t]*(?:(global|defaults|(?:frontend|backend|listen)[ \t]+[^\s{;]+)[^{;\n]*$|(?:events|http|stream|server|upstream[ \t]+[^\s{;]+)\s*\{)/gm;

/** By what the first marker stands in; without one, by what the text begins with. */
export function kindOfText(text: string): ProxyKind | undefined {
  const marker = text.search(/^[ \t]*# gossipd begin\b/m);
  const found = [...text.slice(0, marker < 0 ? undefined : marker).matchAll(headers)];
  const header = marker < 0 ? found[0] : found.at(-1);
  if (header === undefined) return undefined;
  return header[1] === undefined ? "nginx" : "haproxy";
}

/** Nothing if it cannot be read, which is told where it matters. */
function textOf(path: string): string {
  try {
    const stats = statSync(path);
    // A pipe would be waited for.
    return stats.isFile() && stats.size <= mostBytes ? decodeAnyText(readFileSync(path)).text : "";
  } catch {
    return "";
  }
}
