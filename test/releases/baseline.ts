import { readFileSync, writeFileSync } from "node:fs";

function readBaseline(file: string): string[] {
  return readFileSync(file, "utf8").trimEnd().split("\n");
}

/** Adds a release's lines. None is ever removed, so recording a release cannot hide a break. */
export function extendBaseline(file: string, lines: readonly string[]): void {
  const merged = new Set([...readBaseline(file), ...lines]);
  writeFileSync(file, `${[...merged].sort().join("\n")}\n`);
}

/** Returns the recorded lines that `current` lacks. */
export function findLostLines(file: string, current: readonly string[]): string[] {
  const offered = new Set(current);
  // A value that a release left opaque may since have been given a declared type.
  const asDeclared = (line: string) => line.replace(/: opaque$/, ": object");
  return readBaseline(file).filter((line) => !offered.has(line) && !offered.has(asDeclared(line)));
}
