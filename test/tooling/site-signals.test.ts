// What the site's deploy.sh prints after a signal. test/docker interrupts real deploys.
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect, test } from "vitest";
import { root } from "../support/docs/doc-pages.ts";

test.for(["sh", "bash"])("%s reports a signal that interrupts a silenced step", (shell) => {
  const script = `. ./common.sh
    trap 'echo "the undo command"; warn "$failure"' EXIT
    abort_on_signals
    step() { kill -TERM $$; :; }
    step >/dev/null 2>&1`;
  const result = spawnSync(shell, ["-eufc", script], {
    cwd: join(root, "docker/site/deploy"),
    env: { PATH: process.env.PATH },
    // bash reads its start-up files if stdin is a socket.
    stdio: ["ignore", "pipe", "pipe"],
    encoding: "utf8",
  });
  expect(result).toMatchObject({
    status: 1,
    stdout: "the undo command\n",
    stderr: "deploy.sh: interrupted\n",
  });
});
