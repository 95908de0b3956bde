import { execFile } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { findProgram, missingPrograms } from "../../support/system/programs.ts";

const run = promisify(execFile);

/** Where Debian's golang-github-hashicorp-serf-dev installs the source of Serf's Go client. */
const goPath = "/usr/share/gocode";
const clientPackage = `${goPath}/src/github.com/hashicorp/serf/client`;
const source = fileURLToPath(new URL("go-client", import.meta.url));

const firstKey = "MDEyMzQ1Njc4OWFiY2RlZg==";
const secondKey = "ZmVkY2JhOTg3NjU0MzIxMA==";

interface Outcome {
  readonly call: string;
  readonly value: unknown;
  readonly error: string;
}

/** Calls for which gossipd deliberately differs from Serf. */
const intentionalDifferences: Readonly<Record<string, Outcome>> = {
  // Serf closes the connection without an error, whereas gossipd reports the invalid pattern.
  "MembersFiltered by what is no pattern": {
    call: "MembersFiltered by what is no pattern",
    value: null,
    error: expect.stringContaining("Failed to compile regex"),
  },
  // Serf does not send the forced leave to the only other member. gossipd does, and that member
  // refutes it.
  "Members after ForceLeave": {
    call: "Members after ForceLeave",
    value: { main: "alive", peer: "alive" },
    error: "",
  },
};

function isToolchainMissing(): boolean {
  if (missingPrograms("serf", "go").length > 0) return true;
  if (existsSync(clientPackage)) return false;
  if (process.env.CI === "true") throw new Error(`not installed: ${clientPackage}`);
  process.stderr.write(`SKIPPED: not installed: ${clientPackage}\n`);
  return true;
}

describe.skipIf(isToolchainMissing())("Serf's Go client package", () => {
  const directory = createTempDir("go");
  const program = join(directory, "go-client");
  const agents: Agent[] = [];
  const outcomes = new Map<AgentKind, Outcome[]>();

  /** Runs the client against two agents of one kind and normalises the addresses in its output. */
  async function runClient(kind: AgentKind): Promise<number | null> {
    const ip = freshNet();
    const config = join(directory, `${kind}.json`);
    writeFileSync(config, JSON.stringify({ rpc_auth: "secret" }));
    const encrypt = `-encrypt=${firstKey}`;
    const [main, peer] = await Promise.all([
      Agent.start({
        kind,
        name: "main",
        ip: ip(1),
        args: [encrypt, `-config-file=${config}`],
      }),
      Agent.start({ kind, name: "peer", ip: ip(2), args: [encrypt] }),
    ]);
    agents.push(main, peer);
    const { stdout } = await run(program, [
      `-main=${main.rpc}`,
      `-peer=${peer.rpc}`,
      `-peer-gossip=${peer.gossip}`,
      `-nobody=${ip(3)}:7946`,
      "-token=secret",
      `-first=${firstKey}`,
      `-second=${secondKey}`,
      `-contradicted=${kind === "serf" ? "leaving" : "alive"}`,
    ]);
    const normalized = stdout.replaceAll(ip(0).slice(0, -1), "127.0.0.");
    const lines = normalized.trimEnd().split("\n");
    outcomes.set(
      kind,
      lines.map((line) => JSON.parse(line) as Outcome),
    );
    return await main.exited;
  }

  beforeAll(async () => {
    await run(findProgram("go") as string, ["build", "-o", program, "."], {
      cwd: source,
      env: {
        ...process.env,
        GO111MODULE: "off",
        GOPATH: goPath,
        GOFLAGS: "",
        GOCACHE: join(directory, "cache"),
      },
    });
    const exits = await Promise.all([runClient("serf"), runClient("gossipd")]);
    expect(exits).toEqual([0, 0]);
  }, 600_000);

  afterAll(async () => {
    for (const agent of agents) await agent.end();
    removeTempDir(directory);
  });

  test("Serf's Go RPC client gets the same results from gossipd as from Serf", () => {
    const expected = (outcomes.get("serf") as Outcome[]).map(
      (outcome) => intentionalDifferences[outcome.call] ?? outcome,
    );
    expect(outcomes.get("gossipd")).toEqual(expected);
  });
});
