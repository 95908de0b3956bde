import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent, waitForMemberStatuses } from "../../support/agent/agents.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { missingPrograms } from "../../support/system/programs.ts";

describe.skipIf(missingPrograms("serf").length > 0)(
  "gossipd CLI in a cluster of two gossipd agents and one Serf agent",
  () => {
    const ip = freshNet();
    const agents: Agent[] = [];
    const getAgent = (name: string): Agent => agents.find((agent) => agent.name === name) as Agent;

    beforeAll(async () => {
      for (const [kind, name] of [
        ["gossipd", "g1"],
        ["serf", "s1"],
        ["gossipd", "g2"],
      ] as const) {
        const join = agents.length === 0 ? [] : [`-join=${agents[0]?.gossip}`];
        const args = [...join, `-tag=kind=${kind}`, "-tag=note=é 'x'"];
        agents.push(await Agent.start({ kind, name, ip: ip(agents.length + 1), args }));
      }
      await waitForMemberStatuses(agents, { g1: "alive", g2: "alive", s1: "alive" });
    });

    afterAll(async () => {
      await Promise.all(agents.map((agent) => agent.end()));
    });

    test.for([
      ["g1", "2 of 3 responded; views agree\nsame view:  g1, g2\nno reply:   s1 ("],
      ["s1", "3 of 3 responded; views agree\nsame view:  g1, g2, s1\n"],
    ] as const)(
      "members -agree reports that the member lists match when run against agent %s",
      async ([name, expected]) => {
        const waited = await getAgent(name).cli(["wait", "-agree", "-members=3"], "gossipd");
        expect(waited.code).toBe(0);
        const { code, stdout } = await getAgent(name).cli(["members", "-agree"], "gossipd");
        expect(stdout).toContain(expected);
        expect(code).toBe(0);
      },
    );

    test("wait -settled succeeds when connected to a Serf agent", async () => {
      const flags = ["-settled", "-tag=kind=gossipd", "-members=2", "-exactly"];
      expect(await getAgent("s1").cli(["wait", ...flags], "gossipd")).toEqual({
        code: 0,
        stdout: "2 of 2 members alive with tag kind=gossipd, settled\n",
        stderr: "",
      });
    });

    test("top shows basic data for a Serf agent and details for a gossipd agent", async () => {
      const serf = (await getAgent("s1").cli(["top"], "gossipd")).stdout;
      expect(serf).toMatch(
        /^s1 {2}not encrypted {2}Serf agent \(limited details\)\n3 members: 3 alive/,
      );
      expect(serf).toMatch(/\ng1 {4}127\S+ {2}alive +[\d.]+ms +- +- +kind=gossipd,note=é 'x'\n/);
      const gossipd = (await getAgent("g1").cli(["top"], "gossipd")).stdout;
      expect(gossipd).toMatch(/^g1 {2}127\S+ {2}gossipd \S+ {2}up /);
      // Serf sends its tags in random order.
      expect(gossipd).toMatch(
        /\ns1 {4}127\S+ {2}alive +(-|[\d.]+ms) +(-|[\d.]+ms) +\d+ +(\S.*,)?kind=serf/,
      );
    });

    test("members renders every output format from a Serf agent's data", async () => {
      const formatMember = async (...flags: string[]) =>
        (await getAgent("s1").cli(["members", "-name=g1", ...flags], "gossipd")).stdout;
      const { ip: address } = getAgent("g1");
      expect(await formatMember("-format=hosts")).toBe(`${address}\tg1\n`);
      expect(await formatMember("-format=csv")).toContain(
        `\r\ng1,${address},7946,alive,5,"{""kind""`,
      );
      expect(await formatMember("-format=env")).toContain(
        "GOSSIPD_MEMBER_1_TAG_NOTE='é '\\''x'\\'''\n",
      );
      expect(await formatMember("-template={{ members[0].tags.note | json }}")).toBe("\"é 'x'\"\n");
    });
  },
);
