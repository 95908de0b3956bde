import { existsSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import { expect, test } from "vitest";
import manifest from "../../package.json" with { type: "json" };
import { FlagError, HelpWanted, parseArguments } from "../../src/cli/argv.js";
import type { Command } from "../../src/cli/command.js";
import { commandRegistry } from "../../src/cli/registry.js";
import { blocksOf, pages, root, textOf } from "../support/pages.js";

/** Returns the anchors that Git hosts generate for the page's headings. */
function anchorsOf(page: string): readonly string[] {
  return Array.from(textOf(page).matchAll(/^#+ (.*)$/gm), ([, heading = ""]) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, "")
      .replaceAll(" ", "-"),
  );
}

function isPackaged(path: string): boolean {
  const always = ["README.md", "LICENSE", "package.json"];
  return [...always, ...manifest.files].some((one) => path === one || path.startsWith(`${one}/`));
}

test.for(pages)("all links in %s resolve, also in the published package", (page) => {
  const links = Array.from(textOf(page).matchAll(/\]\((?!https?:)([^)#]*)(?:#([^)]*))?\)/g));
  const broken = links.flatMap(([link, path = "", anchor]) => {
    const target = path === "" ? page : normalize(join(dirname(page), path));
    const leads =
      existsSync(join(root, target)) &&
      isPackaged(target) &&
      (anchor === undefined || anchorsOf(target).includes(anchor));
    return leads ? [] : [link];
  });
  expect(broken).toEqual([]);
});

test("the README links to every page", () => {
  const missing = pages.filter(
    (page) => page.startsWith("docs/") && !textOf("README.md").includes(`](${page})`),
  );
  expect(missing).toEqual([]);
});

/** Returns the gossipd command lines in a page's shell blocks and inline code spans. */
function commandsIn(page: string): string[] {
  const spans =
    textOf(page)
      .replaceAll(/^```.*?^```$/gms, "")
      .match(/`[^`\n]+`/g) ?? [];
  const code = [...blocksOf(page, "sh"), ...blocksOf(page, "console"), ...spans].join("\n");
  const commands = code
    .replaceAll(/\\\n\s*/g, "")
    .matchAll(/(?<![\w/.-]|# )gossipd ([a-z][a-z-]*(?![\w=-])[^`\n|&;>#)]*)/g);
  return Array.from(commands, ([, one = ""]) => one.trim());
}

/** Returns an error message if the command or one of its flags does not exist. */
async function faultOf(line: string): Promise<string | undefined> {
  const [name, ...words] = line.replaceAll(/'[^']*'|"[^"]*"/g, "TEXT").split(/\s+/);
  const command = await commandRegistry.find((entry) => entry.name === name)?.load();
  if (command === undefined) return `no command ${name}`;
  const inner = command.subcommands?.find((one) => words[0] === one.name)?.command;
  return flagFault(inner ?? command, inner === undefined ? words : words.slice(1));
}

function flagFault(command: Command, words: readonly string[]): string | undefined {
  try {
    parseArguments(command, words);
    return undefined;
  } catch (thrown) {
    if (thrown instanceof HelpWanted) return undefined;
    // Prose may omit a flag's value or use a placeholder, so only unknown flags are errors.
    if (thrown instanceof FlagError) return thrown.unknownFlag && `no flag -${thrown.unknownFlag}`;
    throw thrown;
  }
}

test.for(pages)("all commands and flags in %s exist", async (page) => {
  const faults: string[] = [];
  for (const line of commandsIn(page)) {
    const fault = await faultOf(line);
    if (fault !== undefined) faults.push(`gossipd ${line}: ${fault}`);
  }
  expect(faults).toEqual([]);
});

test.for(pages)("all npm scripts mentioned in %s exist", (page) => {
  const named = Array.from(
    textOf(page).matchAll(/npm run (?:--silent )?([\w:]+)/g),
    ([, one]) => one,
  );
  expect(named.filter((name) => name !== undefined && !(name in manifest.scripts))).toEqual([]);
});
