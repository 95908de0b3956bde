import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import {
  formatRefusal,
  type RemoteControlKind,
  remoteControlKinds,
} from "../../../src/base/cluster/remote-control.ts";
import {
  type StartAgent,
  agentTest as test,
  waitForOutput,
} from "../../support/agent/agent-fixture.ts";
import { type Agent, waitForMemberStatuses } from "../../support/agent/agents.ts";
import { getGossipAddress, startEmbeddedAgent } from "../../support/agent/embedded-agent.ts";
import { runDoctor } from "../../support/cli/doctor-command.ts";
import { type CommandResult, runCliCommand, startCommand } from "../../support/cli/run-command.ts";
import { rpcPort } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const oldKey = Buffer.alloc(16, 1).toString("base64");
const newKey = Buffer.alloc(16, 2).toString("base64");

function run({ ip }: Agent, command: string): Promise<CommandResult> {
  return runCliCommand({ host: ip, port: rpcPort }, ...command.split(" "));
}

async function expectSuccess(agent: Agent, command: string): Promise<string> {
  const { code, stderr, stdout } = await run(agent, command);
  expect(code, `${command}: ${stdout}${stderr}`).toBe(0);
  return stdout;
}

/** Starts `lb` and `web`, both under `none`. A handler on `lb` records every event and query. */
async function startCluster(start: StartAgent, directory: string, { hasPool = true } = {}) {
  const read = (name: string): string => readFileSync(join(directory, name), "utf8");
  const write = (name: string, value: unknown): string => {
    writeFileSync(join(directory, name), JSON.stringify(value), { mode: 0o600 });
    return join(directory, name);
  };
  writeFileSync(join(directory, "ran"), "");
  const ip = freshIp();
  const http = `${ip}:8080`;
  // Without the vote, two agents can keep the same name.
  const keepName = `-config-file=${write("name.json", { disable_name_resolution: true })}`;
  const lb = await start(
    [
      keepName,
      `-config-file=${write("lb.json", { remote_control: "none" })}`,
      `-keyring-file=${write("keyring", [oldKey])}`,
      `-http-addr=${http}`,
      `-event-handler=user,query=echo "$SERF_EVENT $(cat)" | tee -a ${directory}/ran`,
      ...(hasPool ? ["-handler-pool=role=web", "-event-handler=member-join,member-leave=cat"] : []),
    ],
    { name: "lb", ip, env: { GOSSIPD_HTTP_TOKEN: "token" } },
  );
  const web = await start([`-encrypt=${oldKey}`, "-tag=role=web"], {
    name: "web",
    join: [lb.gossip],
    env: { GOSSIPD_REMOTE_CONTROL: "none" },
  });
  await waitForMemberStatuses([lb, web], { lb: "alive", web: "alive" });
  const reload = async (value: string, output = "setting=remote_control"): Promise<void> => {
    const offset = lb.output.length;
    write("lb.json", { remote_control: value });
    lb.signal("SIGHUP");
    await expect.poll(() => lb.output.slice(offset)).toContain(output);
  };
  return { http, keepName, lb, read, reload, web, write };
}

test.for([
  { title: "a gossipd agent", kind: "gossipd", name: "sender" },
  { title: "a Serf agent", kind: "serf", name: "sender" },
  { title: "an agent with the receiver's name", kind: "gossipd", name: "lb" },
] as const)(
  "refuses each kind from $title until a reload allows it",
  async ({ kind, name }, { directory, skip, start }) => {
    skip(kind === "serf" && missingPrograms("serf").length > 0, "serf is not installed");
    const { http, keepName, lb, read, reload, web } = await startCluster(start, directory);
    const sender = await start([keepName, `-encrypt=${oldKey}`], {
      kind,
      name,
      join: [web.gossip],
    });
    const query = ["query", "-timeout=3s"];
    const commands: Record<RemoteControlKind, readonly string[]> = {
      lb: [...query, "lb-order", '{"kind":"pause"}'],
      state: [...query, "lb-state", "lb maint"],
      keys: ["keys", `-install=${newKey}`],
      events: ["event", "-coalesce=false", "deploy", "remote"],
      queries: [...query, "load", "remote"],
    };
    const listEffects = async (): Promise<RemoteControlKind[]> => {
      const effects: Record<RemoteControlKind, boolean> = {
        lb: (await run(lb, "lb status")).stdout.includes("paused"),
        state: (await lb.members())[0]?.tags.state === "maint",
        keys: read("keyring").includes(newKey),
        events: read("ran").includes("user remote"),
        queries: read("ran").includes("query remote"),
      };
      return remoteControlKinds.filter((control) => effects[control]);
    };
    const scrape = async (): Promise<string> =>
      await (await fetch(`http://${http}/metrics`)).text();

    for (const [index, control] of remoteControlKinds.entries()) {
      const { stdout } = await sender.cli(commands[control]);
      await waitForOutput(lb, `refused remote control kind=${control}`);
      expect(await scrape()).toContain(
        `gossipd_remote_control_refused_total{kind="${control}"} 1\n`,
      );
      expect(await listEffects()).toEqual(remoteControlKinds.slice(0, index));
      if (control === "events" || control === "queries")
        expect(stdout).not.toContain("Response from");
      // A sender keeps one response per name, so its own hides that of a member with the same name.
      else if (name !== "lb") expect(stdout).toContain(formatRefusal("lb", control));

      const allowed = remoteControlKinds.slice(0, index + 1);
      await reload(allowed.join());
      await sender.cli(commands[control]);
      await expect.poll(listEffects).toEqual(allowed);
    }
    expect(read("ran")).toBe("user remote\nquery remote\n");
    for (const change of ["command=pause", "state=maint", "command=install-key"])
      expect(lb.output).toMatch(new RegExp(`\\[INFO\\] .* ${change} from=${name}\n`));
    expect(lb.output).not.toContain(newKey);
  },
);

test("a refused command fails with the member's name, and succeeds on that member", async ({
  directory,
  start,
}) => {
  const { http, lb, read, reload, web } = await startCluster(start, directory);
  await reload("lb,event", 'unknown kind "event"');
  for (const [command, kind] of [
    ["lb pause", "lb"],
    ["drain -no-wait lb", "state"],
  ] as const) {
    const { code, stderr, stdout } = await run(web, command);
    expect(stdout + stderr).toContain(formatRefusal("lb", kind));
    expect(code).toBe(1);
    await expectSuccess(lb, command);
  }
  expect(await expectSuccess(lb, "query -early -node lb load rpc")).toContain("query rpc");
  await fetch(`http://${http}/v1/event`, {
    method: "POST",
    headers: { authorization: "Bearer token", "content-type": "application/json" },
    body: JSON.stringify({ name: "deploy", payload: "http" }),
  });
  await expect.poll(() => read("ran")).toBe("query rpc\nuser http\n");
});

test("diagnostics and a member's own drain work under none", async ({ directory, start }) => {
  const { lb, read, web } = await startCluster(start, directory);
  const commands = [
    "wait -members 2 -lb-applied",
    "reachability -early",
    "why web",
    "lb status -all",
    "drain -timeout 1m",
    "drain -no-wait -timeout 1m",
    "ready -timeout 1m",
  ];
  for (const command of commands) await expectSuccess(web, command);
  await waitForOutput(lb, "accepted remote control kind=lb command=drain member=web");
  expect(lb.output).not.toContain("refused remote control");
  const { findings } = await runDoctor([`-rpc-addr=${web.rpc}`]);
  expect(findings.filter(({ check }) => check === "keys")).toMatchObject([{ result: "ok" }]);
  expect(read("ran")).toBe("");
});

test("rotates the key under none if each step runs on every member", async ({
  directory,
  start,
}) => {
  const { lb, read, web } = await startCluster(start, directory);
  for (const step of [`-install ${newKey}`, `-use ${newKey}`, `-remove ${oldKey}`]) {
    for (const [agent, other] of [
      [lb, web],
      [web, lb],
    ] as const) {
      const { code, stdout } = await run(agent, `keys ${step}`);
      expect(stdout.match(/^failed:.*/gm)).toEqual([
        expect.stringContaining(formatRefusal(other.name, "keys")),
      ]);
      expect(code).toBe(1);
    }
  }
  expect(JSON.parse(read("keyring"))).toEqual([newKey]);
  await expectSuccess(web, "reachability -early");
});

test("lb watch confirms drains under none, and no handler for all queries runs", async ({
  directory,
  start,
}) => {
  const { lb, read, reload, web, write } = await startCluster(start, directory, { hasPool: false });
  const config = join(directory, "proxy.cfg");
  writeFileSync(config, "# gossipd begin\n# gossipd end\n");
  const pools = [{ members: "role=web", port: 80 }];
  const balancers = [{ kind: "command", config, reload: ["true"], line: "server %n", pools }];
  const file = write("watch.json", { state_dir: join(directory, "state"), balancers });
  const watch = startCommand({ host: lb.ip, port: rpcPort }, "lb", "watch", `-lb=${file}`);
  try {
    await expect.poll(() => read("proxy.cfg")).toContain("server web");
    await expect.poll(async () => (await web.members())[0]?.tags.balancer).toBeDefined();
    expect((await run(web, "lb pause")).stdout).toContain(formatRefusal("lb", "lb"));
    await expectSuccess(web, "drain");
    expect(read("proxy.cfg")).not.toMatch(/^server web/m);
    await reload("lb");
    await expectSuccess(web, "lb pause");
    expect(read("ran")).toBe("");
  } finally {
    watch.terminal.interrupt();
    await watch.result;
  }
});

test("a library listener receives only its own agent's events under none", async () => {
  const lines: string[] = [];
  const agent = await startEmbeddedAgent({
    remoteControl: "none",
    log: (line) => lines.push(line),
  });
  const names: string[] = [];
  onTestFinished(agent.on("user", ({ name }) => void names.push(name)));
  const sender = await startEmbeddedAgent({ join: [getGossipAddress(agent)] });
  await sender.userEvent("remote");
  await expect.poll(() => lines.join()).toContain("refused remote control kind=events");
  await agent.userEvent("local");
  await expect.poll(() => names).toEqual(["local"]);
});
