import { readDocPage } from "./doc-pages.ts";

/** Returns the memory that the containers guide tells its readers to reserve for the agent. */
export function readReservedMebibytes(): number {
  const page = "docs/guides/containers.md";
  const amount = /Reserve (\d+) MiB/.exec(readDocPage(page))?.[1];
  if (amount === undefined) throw new Error(`${page} does not say how much memory to reserve`);
  return Number(amount);
}
