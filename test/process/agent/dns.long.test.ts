import { expect } from "vitest";
import type { Resolution } from "../../../src/observe/resolution.ts";
import { agentTest, joinLocalAgents } from "../../support/agent/agent-fixture.ts";
import type { Agent } from "../../support/agent/agents.ts";
import { createResolver, queryUdp } from "../../support/dns/client.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.concurrent;

function getDnsAddress({ output }: Agent): string {
  const [, address] = /DNS addr: '(.*)'/.exec(output) ?? [];
  if (address === undefined) throw new Error(`it answers no DNS:\n${output}`);
  return address;
}

test("updates a role's DNS records as members join, drain and fail", async ({ start }) => {
  const tags = ["-tag=role=web", "-profile=local"];
  const web1 = await start([...tags, "-tag=port=8080", "-dns-addr=127.0.0.1:0"], { name: "web1" });
  const web2 = await start(tags, { name: "web2" });
  await joinLocalAgents(web2, web1);
  const resolver = createResolver(getDnsAddress(web1));
  const addresses = async (): Promise<string> =>
    (await resolver.resolve4("web.gossipd").catch(() => [])).sort().join(" ");
  const both = [web1.ip, web2.ip].sort().join(" ");
  await eventually("both members resolve", async () => (await addresses()) === both);
  expect(await resolver.resolveSrv("_web._tcp.gossipd")).toMatchObject([
    { name: "web1.node.gossipd", port: 8_080, priority: 1, weight: 1 },
  ]);

  await web1.cli(["drain", "web1"]);
  await eventually("the drained member is removed", async () => (await addresses()) === web2.ip);
  const { code, stdout } = await web1.cli(["resolve", "web"]);
  expect({ code, lines: stdout.split("\n") }).toEqual({
    code: 0,
    lines: [
      "web.gossipd: found",
      `${web2.ip}  web2  weight 100  no port tag, omitted from SRV records`,
      `-${" ".repeat(web2.ip.length - 1)}  web1  -           draining`,
      "",
    ],
  });
  await web1.cli(["ready", "web1"]);
  await eventually("the restored member resolves again", async () => (await addresses()) === both);

  web2.signal("SIGKILL");
  await eventually("the failed member is removed", async () => (await addresses()) === web1.ip);
  await web1.cli(["maint", "web1"]);
  const empty = await eventually("no member resolves", async () => {
    const { answers, rcode } = await queryUdp(getDnsAddress(web1), "A web.gossipd");
    return answers.length === 0 && rcode;
  });
  expect(empty).toBe("NOERROR");
  const resolved = await web1.cli(["resolve", "-format=json", "web"]);
  expect(resolved.code).toBe(1);
  const { members, result } = JSON.parse(resolved.stdout) as Resolution;
  expect(members.map(({ name, reason }) => `${name} ${reason}`)).toEqual([
    "web1 maintenance",
    "web2 failed",
  ]);
  expect(result).toBe("empty");
});

test("fails to start with an error that includes the address when the DNS port is in use", async ({
  start,
}) => {
  const web1 = await start(["-dns-addr=127.0.0.1:0"]);
  await expect(start([`-dns-addr=${getDnsAddress(web1)}`], { name: "b" })).rejects.toThrow(
    `Error starting DNS listener: listen ${getDnsAddress(web1)}: address already in use`,
  );
});
