// Reads and writes the snapshot of the previous release's documented interface. Each subject has a
// line of its own, followed by its entries, which are indented and separated by commas.
import { readFileSync } from "node:fs";

/** One thing that a program can rely on, such as `["Flags of gossipd drain", "-no-wait"]`. */
export type Fact = readonly [subject: string, entry: string];

const snapshotFile = new URL("../fixtures/baseline/surface.txt", import.meta.url);

const indent = "    ";
const lineWidth = 100;

export function listFacts(subject: string, entries: readonly string[]): Fact[] {
  return entries.map((entry) => [subject, entry]);
}

export function formatSnapshot(version: string, facts: readonly Fact[]): string {
  const subjects = [...new Set(facts.map(([subject]) => subject))].sort();
  const sections = subjects.map((subject) => {
    const entries = facts.filter(([other]) => other === subject).map(([, entry]) => entry);
    return `${subject}:\n${wrapEntries([...new Set(entries)].sort())}\n`;
  });
  return `# The documented interface of gossipd ${version}, as recorded by test/releases/record.
# To break it on purpose, delete the entry here, and add the upgrade step to CHANGELOG.md.

${sections.join("")}`;
}

function wrapEntries(entries: readonly string[]): string {
  const lines: string[] = [];
  for (const entry of entries) {
    const longer = `${lines.at(-1)} ${entry},`;
    if (lines.length > 0 && longer.length <= lineWidth) lines[lines.length - 1] = longer;
    else lines.push(`${indent}${entry},`);
  }
  return lines.join("\n");
}

export function parseSnapshot(text: string): Fact[] {
  const sections = text.matchAll(/^([^#\s].*):\n((?: .*\n)*)/gm);
  return Array.from(sections).flatMap(([, subject = "", entries = ""]) =>
    listFacts(subject, entries.trimStart().split(/,\s+/).filter(Boolean)),
  );
}

export function readSnapshot(): Fact[] {
  return parseSnapshot(readFileSync(snapshotFile, "utf8"));
}

/** Returns the recorded facts that no longer hold. Additions are allowed. */
export function findBrokenFacts(recorded: readonly Fact[], current: readonly Fact[]): string[] {
  const describe = (fact: Fact): string => fact.join(": ");
  const offered = new Set(current.map(describe));
  return recorded.map(describe).filter((fact) => !offered.has(fact));
}
