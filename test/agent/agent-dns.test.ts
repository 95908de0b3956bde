import { expect } from "vitest";
import { eventually } from "../../src/kit/waiting.js";
import type { Resolution } from "../../src/observe/resolution.js";
import { askUdp, resolverAt } from "../dns/client.js";
import type { Agent } from "../support/agents.js";
import { agentTest } from "./agent-process.js";

const test = agentTest.concurrent;

function dnsOf({ output }: Agent): string {
  const [, address] = /DNS addr: '(.*)'/.exec(output) ?? [];
  if (address === undefined) throw new Error(`it answers no DNS:\n${output}`);
  return address;
}

test("updates a role's DNS records as members join, drain and fail", async ({ start }) => {
  const tags = ["-tag=role=web", "-profile=local"];
  const one = await start([...tags, "-tag=port=8080", "-dns-addr=127.0.0.1:0"], { name: "web1" });
  const two = await start([...tags, `-join=${one.gossip}`], { name: "web2" });
  const resolver = resolverAt(dnsOf(one));
  const addresses = async (): Promise<string> =>
    (await resolver.resolve4("web.gossipd").catch(() => [])).sort().join(" ");
  const both = [one.ip, two.ip].sort().join(" ");
  await eventually("both are found", async () => (await addresses()) === both);
  expect(await resolver.resolveSrv("_web._tcp.gossipd")).toEqual([
    { name: "web1.node.gossipd", port: 8_080, priority: 1, weight: 25_600 },
  ]);

  await one.cli(["drain", "web1"]);
  await eventually("it is out", async () => (await addresses()) === two.ip);
  const { code, stdout } = await one.cli(["resolve", "web"]);
  expect({ code, lines: stdout.split("\n") }).toEqual({
    code: 0,
    lines: [
      "web.gossipd: found",
      `${two.ip}  web2  weight 100  no tag port, not in SRV`,
      `-${" ".repeat(two.ip.length - 1)}  web1  -           draining`,
      "",
    ],
  });
  await one.cli(["ready", "web1"]);
  await eventually("it is back", async () => (await addresses()) === both);

  two.signal("SIGKILL");
  await eventually("the dead one is out", async () => (await addresses()) === one.ip);
  await one.cli(["maint", "web1"]);
  const empty = await eventually("none is left", async () => {
    const { answers, rcode } = await askUdp(dnsOf(one), "A web.gossipd");
    return answers.length === 0 && rcode;
  });
  expect(empty).toBe("NOERROR");
  const resolved = await one.cli(["resolve", "-format=json", "web"]);
  expect(resolved.code).toBe(1);
  const { members, result } = JSON.parse(resolved.stdout) as Resolution;
  expect(members.map(({ name, reason }) => `${name} ${reason}`)).toEqual([
    "web1 maintenance",
    "web2 failed",
  ]);
  expect(result).toBe("empty");
});

test("holds a DNS query until the agent has joined", async ({ start }) => {
  const one = await start(["-tag=role=web", "-profile=local"], { name: "web1" });
  const seeds = ["-retry-join=127.0.0.1:1", "-profile=local", "-dns-addr=127.0.0.1:0"];
  const late = await start(seeds, { name: "late" });
  const asked = askUdp(dnsOf(late), "A web.gossipd");
  await late.cli(["join", one.gossip]);
  expect((await asked).answers).toEqual([one.ip]);
});

test("fails to start and names the address when the DNS port is in use", async ({ start }) => {
  const one = await start(["-dns-addr=127.0.0.1:0"]);
  await expect(start([`-dns-addr=${dnsOf(one)}`], { name: "b" })).rejects.toThrow(
    `Error starting DNS listener: listen ${dnsOf(one)}: address already in use`,
  );
});
