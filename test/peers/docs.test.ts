import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { gossipdBin } from "#harness/agent-process.js";
import { docPages, readCodeBlocks, root } from "../support/doc-pages.js";
import { missingNamespaces, missingPrograms } from "../support/programs.js";

/** These commands are tested elsewhere: by test/install.sh, the scripts in .ci, and test/docker. */
const skippedCommands = /^(?:npm (?:install|run|test)|docker) .*\n/gm;

/**
 * Sets up a sandbox that resembles a reader's machine, with an IP address, writable service
 * directories and gossipd installed by npm. It runs in its own namespaces, so nothing leaks out and
 * all processes exit with the shell.
 */
const sandboxSetup = `
ip link set lo up
ip link add eth0 type veth peer name eth1
ip addr add 192.0.2.7/24 dev eth0
ip link set eth0 up && ip link set eth1 up
cp -a /etc "$HOME/etc" && mount --bind "$HOME/etc" /etc
for folder in /run /var/lib /var/log; do mount -t tmpfs none $folder; done
mkdir -p /etc/haproxy /run/haproxy "$HOME/here" && cd "$HOME/here"
set -e -o pipefail
trap 'echo "ended with $?: $BASH_COMMAND" >&2' ERR
`;

/** Runs all shell blocks of a page in one shell. */
async function runPageCommands(page: string): Promise<{ code: number | null; output: string }> {
  const home = mkdtempSync(join(tmpdir(), "gossipd-reader-"));
  try {
    for (const directory of ["bin", "lib/node_modules"])
      mkdirSync(join(home, directory), { recursive: true });
    symlinkSync(gossipdBin, join(home, "bin/gossipd"));
    symlinkSync(root, join(home, "lib/node_modules/gossipd"));
    const text = readCodeBlocks(page, "sh").join("\n").replaceAll(skippedCommands, "");
    const namespaces = ["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];
    const shell = spawn("unshare", [...namespaces, "bash", "-c", sandboxSetup + text], {
      env: {
        HOME: home,
        PATH: `${home}/bin:${process.env.PATH}:/usr/sbin:/sbin`,
        npm_config_prefix: home,
      },
      stdio: ["ignore", "pipe", "pipe"],
    });
    let output = "";
    for (const stream of [shell.stdout, shell.stderr]) {
      stream.setEncoding("utf8").on("data", (chunk: string) => {
        output += chunk;
      });
    }
    const [code] = (await once(shell, "exit")) as [number | null];
    return { code, output };
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
}

const shouldSkip =
  missingPrograms("unshare", "ip", "haproxy", "serf", "curl").length > 0 ||
  missingNamespaces() !== undefined;

describe.skipIf(shouldSkip)("shell commands in the documentation", () => {
  test.concurrent.each(
    docPages.filter((page) => /^gossipd /m.test(readCodeBlocks(page, "sh").join(""))),
  )("all commands in %s succeed in order", async (page) => {
    const { code, output } = await runPageCommands(page);
    expect({ code, output: code === 0 ? "" : output }).toEqual({ code: 0, output: "" });
  });
});
