import { execFile } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { Agent, waitForMemberStatuses } from "../../support/agent/agents.ts";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { defaultWaitTimeout, eventually, withDeadline } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { tempDir } from "../../support/temp-dir.ts";

const shouldSkip = missingPrograms("unshare").length > 0 || process.getuid?.() !== 0;

/** Returns a command prefix that replaces `path` with `text` in a private mount namespace. */
function withPrivateFile(text: string, path: string): readonly string[] {
  const directory = tempDir();
  const file = join(directory, "file");
  writeFileSync(file, text);
  return ["unshare", "-m", "sh", "-c", `mount --bind ${file} ${path} && exec "$@"`, "sh"];
}

/**
 * Starts a DNS server that never responds. Returns a list that collects the queries it receives.
 */
async function startSilentDnsServer(ip: string): Promise<readonly unknown[]> {
  const queries: unknown[] = [];
  const server = createSocket("udp4", (query) => queries.push(query));
  server.bind(53, ip);
  await once(server, "listening");
  onTestFinished(() => void server.close());
  return queries;
}

test.skipIf(shouldSkip)(
  "an unresponsive DNS server blocks neither joining nor shutdown",
  async () => {
    const ip = freshNet();
    const queries = await startSilentDnsServer(ip(53));
    const start = async (
      host: number,
      overrides: Partial<Parameters<typeof Agent.start>[0]> = {},
    ) => {
      const agent = await Agent.start({
        kind: "gossipd",
        name: `m${host}`,
        ip: ip(host),
        ...overrides,
      });
      onTestFinished(() => agent.end());
      return agent;
    };
    const seed = await start(1);
    // A lookup takes at least 150 s to fail, which is longer than any wait below.
    const resolverOptions = "options timeout:30 attempts:5";
    const agent = await start(2, {
      args: ["-retry-join=seed.internal", `-retry-join=${ip(1)}`],
      within: withPrivateFile(
        `search a.internal\nnameserver ${ip(53)}\n${resolverOptions}\n`,
        "/etc/resolv.conf",
      ),
    });
    await waitForMemberStatuses([seed], { m2: "alive" });
    await eventually("the name server is asked", () => queries.length > 0);
    agent.signal("SIGTERM");
    expect(await withDeadline("the shutdown", defaultWaitTimeout, agent.exited)).toBe(0);
  },
);

test.skipIf(shouldSkip)(
  "exits with an error when the advertise hostname cannot be resolved",
  async () => {
    const server = freshNet()(53);
    await startSilentDnsServer(server);
    const resolvConf = `nameserver ${server}\noptions timeout:1 attempts:1\n`;
    const [unshare = "", ...wrapper] = withPrivateFile(resolvConf, "/etc/resolv.conf");
    const args = [...wrapper, process.execPath, gossipdBin, "agent", "-advertise=me.internal"];
    const failure = await promisify(execFile)(unshare, args).catch((error: unknown) => error);
    expect(failure).toMatchObject({
      code: 1,
      stdout: expect.stringContaining("Invalid advertise address: lookup me.internal: "),
    });
  },
);
