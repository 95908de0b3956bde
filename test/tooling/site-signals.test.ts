// What the site's deploy.sh prints after a signal. test/docker interrupts real deploys.
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect, test } from "vitest";
import { root } from "../support/docs/doc-pages.ts";

test.for(["sh", "bash"])("%s reports a signal that interrupts a silenced step", (shell) => {
  const script = `trap 'echo "the undo command"; warn "$failure"' EXIT
    abort_on_signals
    step() { kill -TERM $$; :; }
    step >/dev/null 2>&1`;
  expect(run(shell, script)).toMatchObject({
    status: 1,
    stdout: "the undo command\n",
    stderr: "deploy.sh: interrupted\n",
  });
});

test.for(["sh", "bash"])("%s goes on if stderr is closed", (shell) => {
  expect(run(shell, "exec 2>&-; abort_on_signals; echo started")).toMatchObject({
    status: 0,
    stdout: "started\n",
  });
});

function run(shell: string, script: string) {
  return spawnSync(shell, ["-eufc", `. ./common.sh; ${script}`], {
    cwd: join(root, "docker/site/deploy"),
    env: { PATH: process.env.PATH },
    // bash reads its start-up files if stdin is a socket.
    stdio: ["ignore", "pipe", "pipe"],
    encoding: "utf8",
  });
}
