import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

/** The repository root. Page paths, links and commands are resolved against it. */
export const root = fileURLToPath(new URL("../../", import.meta.url));

/** Paths of the user documentation relative to the repository root, README first. */
export const docPages: readonly string[] = [
  "README.md",
  ...readdirSync(`${root}docs`, { encoding: "utf8", recursive: true })
    .filter((name) => name.endsWith(".md"))
    .map((name) => `docs/${name}`),
  "handlers/lb/README.md",
  "docker/README.md",
];

export function readDocPage(page: string): string {
  return readFileSync(`${root}${page}`, "utf8");
}

/** Returns the page's fenced code blocks that are tagged with `language`, in order. */
export function readCodeBlocks(page: string, language: string): readonly string[] {
  const blocks = readDocPage(page).matchAll(/^```(\S*)\n(.*?)^```$/gms);
  return Array.from(blocks).flatMap(([, tag, text = ""]) => (tag === language ? [text] : []));
}
