import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

/** The repository root. Page paths, links and commands are resolved against it. */
export const root = fileURLToPath(new URL("../../../", import.meta.url));

/** Paths of the user documentation relative to the repository root, README first. */
export const docPages: readonly string[] = [
  "README.md",
  ...["docs", "handlers", "docker"].flatMap(listMarkdownFiles),
];

function listMarkdownFiles(directory: string): string[] {
  return readdirSync(`${root}${directory}`, { encoding: "utf8", recursive: true })
    .filter((path) => path.endsWith(".md") && !path.includes("node_modules/"))
    .map((path) => `${directory}/${path}`)
    .sort();
}

export function readDocPage(page: string): string {
  return readFileSync(`${root}${page}`, "utf8");
}

/** Returns the page's fenced code blocks that are tagged with `language`, in order. */
export function readCodeBlocks(page: string, language: string): readonly string[] {
  const blocks = readDocPage(page).matchAll(/^```(\S*)\n(.*?)^```$/gms);
  return Array.from(blocks).flatMap(([, tag, text = ""]) => (tag === language ? [text] : []));
}

/** Returns the page's only block in `language` that contains `text`. */
export function readCodeBlock(page: string, language: string, text: string): string {
  const [block, ...others] = readCodeBlocks(page, language).filter((block) => block.includes(text));
  if (block === undefined || others.length > 0) {
    throw new Error(`${page} must have exactly one ${language} block that contains "${text}"`);
  }
  return block;
}

export function readShellBlock(page: string, text: string): string {
  return readCodeBlock(page, "sh", text);
}

/** Returns the text that the page writes to `file` with a quoted here-document. */
export function readHereDocument(page: string, file: string): string {
  const text = readDocPage(page).split(`cat >${file} <<'EOF'\n`)[1]?.split(/^EOF$/m)[0];
  if (text === undefined) throw new Error(`${page} does not create ${file}`);
  return text;
}
