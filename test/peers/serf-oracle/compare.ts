import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "vitest";
import { packageRoot } from "../../support/harness/agent-process.ts";
import { missingNamespaces, missingPrograms } from "../../support/system/programs.ts";
import { Lab } from "./lab.ts";

/** A black-box scenario that runs once on Serf and once on gossipd. */
export interface Scenario {
  readonly title: string;
  /** Default: 1. */
  readonly hosts?: number;
  /** Whether it waits for failure detection or anti-entropy, which is too slow for the gate. */
  readonly isSlow?: boolean;
  /** The extensions in docs/architecture.md that are most likely to do worse than Serf here. */
  readonly extensions?: readonly string[];
  /** Returns what the user's scripts observed. */
  readonly run: (lab: Lab) => Promise<unknown>;
  /** The observation on Serf, so that a scenario cannot pass by failing in the same way twice. */
  readonly serf: unknown;
  /** The observation on gossipd if it differs, and the first cell of the row that documents that. */
  readonly difference?: { readonly row: string; readonly gossipd: unknown };
}

export function readManual(page: string): string {
  return readFileSync(join(packageRoot, "docs", page), "utf8");
}

/** Defines a test for each scenario. */
export function compareWithSerf(scenarios: readonly Scenario[]): void {
  const differences = ["reference/serf-differences.md", "guides/migrating-from-serf.md"]
    .map(readManual)
    .join("\n");
  const cannotRun = missingPrograms("serf").length > 0 || missingNamespaces() !== undefined;
  describe.skipIf(cannotRun).concurrent("gossipd compared with Serf", () => {
    for (const { difference, hosts = 1, run, serf, title } of scenarios) {
      test(title, async ({ expect, onTestFinished }) => {
        const labs = [new Lab("serf", hosts), new Lab("gossipd", hosts)];
        for (const lab of labs) onTestFinished(() => lab.close());
        const runs = labs.map(run);
        // Neither run may start an agent after its lab has been closed.
        await Promise.allSettled(runs);
        const [onSerf, onGossipd] = await Promise.all(runs);
        expect.soft(onSerf, "Serf").toEqual(serf);
        expect(onGossipd, "gossipd").toEqual(difference?.gossipd ?? onSerf);
        if (difference !== undefined) expect(differences).toContain(`\n| ${difference.row} |`);
      });
    }
  });
}
