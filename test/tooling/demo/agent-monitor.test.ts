import { execFileSync } from "node:child_process";
import { chmodSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { watchFiles } from "../../../demo/agent-monitor.ts";
import { packageRoot } from "../../support/harness/agent-process.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { tempDir } from "../../support/temp-dir.ts";

test("prints each handler run once, with its input and then the lines that it changed", async () => {
  const cwd = tempDir({ "update.sh": "#!/bin/sh\ncut -f1 >servers\n" });
  chmodSync(join(cwd, "update.sh"), 0o755);
  const write = vi.spyOn(process.stdout, "write").mockReturnValue(true);
  const controller = new AbortController();
  onTestFinished(() => {
    controller.abort();
    write.mockRestore();
  });
  const readLines = (): string[] =>
    write.mock.calls.map(([text]) => String(text).trim().split(/\s+/).slice(1).join(" "));
  watchFiles(join(cwd, "servers"), join(cwd, "trace"), controller.signal);

  const env = { PATH: process.env.PATH, SERF_EVENT: "member-join", HANDLER_TRACE: "trace" };
  for (const name of ["web1", "web2"]) {
    const input = `${name}\t127.0.0.1\n`;
    execFileSync(join(packageRoot, "demo/trace.sh"), ["./update.sh"], { cwd, env, input });
    await eventually(`${name} is printed`, () => readLines().includes(`config + ${name}`));
  }
  expect(readLines()).toEqual([
    "handler SERF_EVENT=member-join update.sh",
    "stdin web1 127.0.0.1",
    "config + web1",
    "handler SERF_EVENT=member-join update.sh",
    "stdin web2 127.0.0.1",
    "config - web1",
    "config + web2",
  ]);
});
