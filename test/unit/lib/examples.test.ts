import { spawn } from "node:child_process";
import { once } from "node:events";
import { expect, test } from "vitest";
import { startEmbeddedAgent } from "../../support/agent/embedded-agent.ts";
import { readCodeBlocks } from "../../support/docs/doc-pages.ts";
import { freshIp } from "../../support/harness/loopback.ts";

const [membersExample = "", clientExample = ""] = readCodeBlocks("docs/reference/library.md", "js");

const root = new URL("../../../", import.meta.url);

/**
 * Runs `program` from the package root, where the package name resolves to this package, and waits
 * for it to exit.
 */
async function runExample(program: string): Promise<{ code: number | null; lines: string[] }> {
  const node = spawn(process.execPath, ["--input-type=module"], { cwd: root });
  let output = "";
  for (const stream of [node.stdout, node.stderr]) {
    stream.on("data", (chunk) => {
      output += chunk;
    });
  }
  node.stdin.end(program);
  const [code] = (await once(node, "close")) as [number | null];
  return { code, lines: output.trimEnd().split("\n").sort() };
}

test("the two-member example in docs/reference/library.md joins, sends an event and a query, and leaves", async () => {
  expect(await runExample(membersExample)).toEqual({
    code: 0,
    lines: ["lb is at 127.0.0.1", "load of web1: 0.7", "web1 deploys v2", "web1 is at 127.0.0.1"],
  });
});

test("the client example in docs/reference/library.md lists an agent's members", async () => {
  const { rpcAddress, self } = await startEmbeddedAgent({
    rpcAddr: `${freshIp()}:0`,
    tags: { role: "web" },
  });
  const program = clientExample.replace("127.0.0.1:7373", rpcAddress as string);
  expect(await runExample(program)).toEqual({
    code: 0,
    lines: [`${self.name} ${self.address} web`],
  });
});
