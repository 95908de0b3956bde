// Lists the parts of the interface that a running agent does not show. `npm run docs` generates the
// library's reference and the handlers' JSON example from the code, so they describe the build.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { listFieldPaths } from "./live/field-paths.ts";
import { type Fact, listFacts } from "./snapshot.ts";

export const pathsSubject = "Paths that the manual passes to gossipd path";

const readPage = (root: string, page: string): string => readFileSync(join(root, page), "utf8");

const listMatches = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), ([, match = ""]) => match);

export function listManualFacts(root: string): Fact[] {
  const handlers = readPage(root, "docs/reference/handlers.md");
  const [example = ""] = listMatches(handlers, /^(\{"members":.*)$/gm);
  return [
    ...listFacts("Input of a state+json handler", listFieldPaths(JSON.parse(example))),
    ...listLibraryFacts(readPage(root, "docs/reference/library.md")),
  ];
}

export function listManualPaths(root: string): string[] {
  const pages = ["docs", "handlers", "docker"].flatMap((directory) =>
    readdirSync(join(root, directory), { encoding: "utf8", recursive: true })
      .filter((path) => path.endsWith(".md"))
      .map((path) => join(directory, path)),
  );
  return ["README.md", ...pages].flatMap((page) =>
    listMatches(readPage(root, page), /gossipd path ([a-z][\w./-]*\w)/g),
  );
}

function listLibraryFacts(page: string): Fact[] {
  const exports = page.split(/^### `/m).slice(1);
  return [
    ...listFacts("Library error codes", listMatches(page, /^\| `(GOSSIPD_ERR_\w+)`/gm)),
    ...exports.flatMap((section): Fact[] => {
      const name = section.slice(0, section.indexOf("`"));
      const methods = listMatches(section, /^#### `\w+\.?(.*)`/gm);
      const properties = listMatches(section, /^\| `(\w+)\??` \|/gm);
      return [
        ["Library exports", name],
        ...listFacts(`Library members of ${name}`, [...methods, ...properties]),
      ];
    }),
  ];
}
