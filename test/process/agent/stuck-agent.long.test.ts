import { once } from "node:events";
import { createServer } from "node:net";
import { expect } from "vitest";
import { agentTest, waitForOutput } from "../../support/agent/agent-fixture.ts";
import { gossipPort } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

test("clients time out while the agent process is suspended and succeed after it resumes", async ({
  start,
}) => {
  const agent = await start();
  // The kernel still accepts connections for a stopped process.
  agent.signal("SIGSTOP");
  const commands = [["members"], ["join", "127.0.0.1"], ["leave"]];
  const results = await Promise.all(commands.map((args) => agent.cli(args)));
  agent.signal("SIGCONT");
  const error = "Error connecting to Serf agent: no response from the agent within 10s\n";
  for (const result of results) expect(result).toEqual({ code: 1, stdout: error, stderr: "" });
  expect(await agent.cli(["members"])).toMatchObject({ code: 0 });
});

test("connected clients fail when the agent is killed, and new clients connect to its replacement", async ({
  onTestFinished,
  start,
}) => {
  const unresponsive = createServer(() => {});
  const ip = freshIp();
  unresponsive.listen(gossipPort, ip);
  await once(unresponsive, "listening");
  onTestFinished(() => void unresponsive.close());
  const agent = await start();
  const waiting = [agent.cli(["join", ip]), agent.cli(["monitor"])];
  await waitForOutput(agent, "joining:");
  await eventually("both are served", () => agent.output.split("Accepted client").length > 2);
  agent.signal("SIGKILL");
  const [join, monitor] = await Promise.all(waiting);
  expect(join?.stdout).toMatch(/^Error joining the cluster: .+\n$/);
  // The kill may arrive after the accept but before the handshake completes.
  expect(monitor?.stdout).toMatch(/Remote side ended the monitor!|^Error (connecting|starting)/);
  expect([join?.code, monitor?.code]).toEqual([1, 1]);
  const refused = `dial tcp ${agent.rpc}: connect: connection refused`;
  const stdout = `Error connecting to Serf agent: ${refused}\n`;
  expect(await agent.cli(["members"])).toMatchObject({ code: 1, stdout });

  const next = await start([], { ip: agent.ip });
  expect(await next.cli(["members"])).toMatchObject({
    code: 0,
    stdout: `a  ${agent.gossip}  alive\n`,
  });
});
