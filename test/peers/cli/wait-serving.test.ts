import { expect } from "vitest";
import { agentTest as test } from "../../support/agent/agent-fixture.ts";
import { runCli } from "../../support/agent/agents.ts";
import { AgentProcess, gossipdBin } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";
import { buildPreviousRelease, previousRelease } from "../../traffic/support/releases.ts";

const reloadHint = { code: 1, stdout: expect.stringContaining("Send it SIGHUP") };

test.for(["this checkout", previousRelease])(
  "wait -serving follows the verdicts of a balancer of %s",
  { timeout: 300_000 },
  async (release, { onTestFinished, start }) => {
    const program = release === previousRelease ? buildPreviousRelease() : gossipdBin;
    const args = ["-handler-pool=role=web", "-event-handler=! grep -q broken"];
    const lb = new AgentProcess([process.execPath, program, "agent"], {
      name: "lb",
      ip: freshIp(),
      args,
    });
    onTestFinished(() => lb.end());
    await lb.waitUntilStarted();
    const web = await start([`-join=${lb.ip}`, "-tag=role=wbe"], { name: "web1" });
    const run = (...words) => runCli("gossipd", words, { env: { SERF_RPC_ADDR: web.rpc } });
    const waitForReason = (name, reason) =>
      eventually(reason, async () => {
        const { code, stdout } = await run("wait", `-name=${name}`, "-serving", "-timeout=0");
        expect(code).toBe(2);
        return stdout.includes(reason);
      });

    await waitForReason("web1", "web1: no pool selects it");
    await run("lb", "pause");
    await run("tags", "-set=role=web");
    await waitForReason("web1", "the balancer is paused");
    await run("lb", "resume");
    expect(await run("wait", "-name=web1", "-serving")).toMatchObject({ code: 0 });

    await start([`-join=${lb.ip}`, "-tag=role=web"], { name: "broken" });
    await waitForReason("broken", "broken: handlers on lb: pending");
    expect(await run("wait", "-tag=role=web", "-serving")).toMatchObject({
      code: 0,
      stdout: "1 member serving with tag role=web\n",
    });
    expect(await run("reload", `-rpc-addr=${lb.rpc}`)).toMatchObject({ code: 0 });
  },
);

test.skipIf(missingPrograms("serf").length > 0)(
  "a Serf agent supports wait -serving, but not reload",
  async ({ start }) => {
    const lb = await start(["-handler-pool=role=web", "-event-handler=true"], { name: "lb" });
    const web = await start([`-join=${lb.ip}`, "-tag=role=web"], { name: "web1", kind: "serf" });
    const options = { env: { SERF_RPC_ADDR: web.rpc } };
    expect(await runCli("gossipd", ["wait", "-name=web1", "-serving"], options)).toMatchObject({
      code: 0,
    });
    expect(await runCli("gossipd", ["reload"], options)).toMatchObject(reloadHint);
  },
);
