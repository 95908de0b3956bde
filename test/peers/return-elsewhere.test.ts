import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { AgentKind } from "../../src/kit/agent-program.js";
import { freshNet } from "../../src/kit/loopback.js";
import { eventually, pause } from "../../src/kit/waiting.js";
import { Agent, type CliMember } from "../support/agents.js";
import { missingPrograms } from "../support/programs.js";

/** Whether the peers have declared the node failed by the time it restarts. */
type Moment = "before it is missed" | "after it failed";

interface Round {
  readonly kind: AgentKind;
  readonly moment: Moment;
  readonly outcome: string;
}

/**
 * Typical handlers for `member-join` and `member-leave,member-failed`. Serf's load balancer demo
 * keeps one line per server in the HAProxy config, and the labs based on it keep one file per
 * server. `$1` is the path prefix of the agent that runs the script.
 */
const recipes = {
  add: `while read -r name address rest; do
  echo "    server $name $address check" >>"$1.cfg"
  echo "$address" >"$1.nodes/$name"
done`,
  remove: `while read -r name rest; do
  sed -i "/ $name /d" "$1.cfg"
  rm -f "$1.nodes/$name"
done`,
};

/** How long to observe a restarted Serf agent. */
const serfPatience = 75_000;

describe.skipIf(missingPrograms("serf").length > 0)("a node that restarts at a new address", () => {
  const ip = freshNet();
  const folder = mkdtempSync(join(tmpdir(), "gossipd-return-"));
  const everyStarted: Agent[] = [];
  /** The observing agents. They are Serf agents at first, and later suites add gossipd agents. */
  const peers: Agent[] = [];
  const rounds: Round[] = [];
  let host = 1;

  async function start(kind: AgentKind, name: string, args: string[] = []): Promise<Agent> {
    const agent = await Agent.start({ kind, name, ip: ip(host++), args });
    everyStarted.push(agent);
    return agent;
  }

  /** Starts a long-lived agent that logs its handler events and runs the tutorial scripts. */
  async function startPeer(kind: AgentKind, name: string): Promise<void> {
    const line = `while read -r name address rest; do echo "$SERF_EVENT $name $address"; done`;
    const own = join(folder, name);
    for (const file of [own, `${own}.cfg`]) writeFileSync(file, "");
    mkdirSync(`${own}.nodes`);
    const handlers = [
      `${line} >> ${own}`,
      `member-join=sh ${join(folder, "add")} ${own}`,
      `member-leave,member-failed=sh ${join(folder, "remove")} ${own}`,
    ].map((handler) => `-event-handler=${handler}`);
    const seed = peers.map(({ gossip }) => `-join=${gossip}`).slice(0, 1);
    peers.push(await start(kind, name, [...handlers, ...seed]));
  }

  /** Returns the config lines and the node file that the scripts wrote for server `name`. */
  function served(peer: Agent, name: string): { lines: string[]; file: string } {
    const own = join(folder, peer.name);
    const lines = readFileSync(`${own}.cfg`, "utf8").split("\n");
    const file = join(`${own}.nodes`, name);
    return {
      lines: lines.filter((line) => line.includes(` ${name} `)).map((line) => line.trim()),
      file: existsSync(file) ? readFileSync(file, "utf8").trim() : "",
    };
  }

  /** Asserts that the scripts of all `agents` list the restarted node only at its new address. */
  async function allServe(keepers: readonly Agent[], { ip, name }: Agent): Promise<void> {
    const right = { lines: [`server ${name} ${ip} check`], file: ip };
    for (const peer of keepers) {
      const last = (): unknown => served(peer, name);
      await eventually(
        `the recipes of ${peer.name} serve ${name}`,
        () => served(peer, name).file === ip,
        {
          last,
        },
      );
      expect({ peer: peer.name, ...served(peer, name) }).toEqual({ peer: peer.name, ...right });
    }
  }

  const firstPeer = (): string => (peers[0] as Agent).gossip;

  /** Returns the handler events that `peer` received about `name`, oldest first. */
  function told(peer: Agent, name: string): string[] {
    const lines = readFileSync(join(folder, peer.name), "utf8").split("\n");
    return lines.filter((line) => line.split(" ")[1] === name);
  }

  async function member(peer: Agent, name: string): Promise<CliMember | undefined> {
    return (await peer.members()).find((one) => one.name === name);
  }

  async function allSee(name: string, status: string, address: string) {
    for (const peer of peers) {
      let seen: CliMember | undefined;
      await eventually(
        `${peer.name} shows ${name} ${status} at ${address}`,
        async () => {
          seen = await member(peer, name);
          return seen?.status === status && seen.addr === `${address}:7946`;
        },
        { interval: 100, last: () => seen },
      );
    }
  }

  /** Waits until the handlers of all peers have seen a new event, and therefore all earlier ones. */
  async function flushHandlers(): Promise<void> {
    const source = peers[0] as Agent;
    const before = peers.map((peer) => told(peer, source.name).length);
    await source.cli(["tags", "-set", `barrier=${host}`]);
    await eventually("the handlers of all peers see the update", () =>
      peers.every((peer, index) => told(peer, source.name).length > (before[index] ?? 0)),
    );
  }

  /** Starts a node, kills it and restarts it at a new address. Returns the new agent. */
  async function bringBack(kind: AgentKind, name: string, moment: Moment): Promise<Agent> {
    const first = await start(kind, name, [`-join=${firstPeer()}`]);
    await allSee(name, "alive", first.ip);
    // Member events are coalesced, so wait for the join to be dispatched before killing the node.
    for (const peer of peers) {
      await eventually(`${peer.name} tells of ${name}`, () => told(peer, name).length > 0);
    }
    first.signal("SIGKILL");
    await first.exited;
    if (moment === "after it failed") {
      await allSee(name, "failed", first.ip);
      for (const peer of peers) {
        const failed = `member-failed ${name} ${first.ip}`;
        await eventually(`${peer.name} tells that ${name} failed`, () =>
          told(peer, name).includes(failed),
        );
      }
    }
    return await start(kind, name, [`-join=${firstPeer()}`]);
  }

  beforeAll(async () => {
    for (const [name, text] of Object.entries(recipes)) writeFileSync(join(folder, name), text);
    for (const name of ["s1", "s2", "s3"]) await startPeer("serf", name);
  });

  afterAll(async () => {
    for (const agent of everyStarted) await agent.end();
    rmSync(folder, { recursive: true, force: true });
    const lines = rounds.map(({ kind, moment, outcome }) => `  ${kind}, ${moment}: ${outcome}`);
    process.stdout.write(`back among three Serf agents, since its start:\n${lines.join("\n")}\n`);
  });

  test.for<[number, Moment]>([
    [1, "before it is missed"],
    [2, "after it failed"],
    [3, "before it is missed"],
    [4, "after it failed"],
    [5, "before it is missed"],
  ])(
    "round %i: three Serf agents and their handlers see gossipd's new address when it restarts %s",
    async ([round, moment]) => {
      const name = `ours${round}`;
      const back = await bringBack("gossipd", name, moment);
      const started = performance.now();
      await allSee(name, "alive", back.ip);
      const time = performance.now() - started;
      rounds.push({ kind: "gossipd", moment, outcome: `shown by all after ${seconds(time)}` });
      for (const peer of peers) {
        await eventually(`${peer.name} tells where ${name} is`, () =>
          told(peer, name).at(-1)?.endsWith(` ${back.ip}`),
        );
        expect(told(peer, name).map((line) => line.split(" ")[0])).toEqual([
          "member-join",
          "member-failed",
          "member-join",
        ]);
      }
      await allServe(peers, back);
      await back.cli(["leave"]);
    },
  );

  test("records the outcome of the same restarts for Serf agents, for comparison", async () => {
    const moments: Moment[] = [
      "before it is missed",
      "after it failed",
      "before it is missed",
      "after it failed",
      "before it is missed",
    ];
    const results = await Promise.all(
      moments.map(async (moment, index): Promise<Round> => {
        const name = `theirs${index + 1}`;
        const back = await bringBack("serf", name, moment);
        return { kind: "serf", moment, outcome: await fate(back) };
      }),
    );
    rounds.push(...results);
  });

  /** Returns whether a restarted agent exits, is seen by all peers, or neither. */
  async function fate(back: Agent): Promise<string> {
    const started = performance.now();
    let code: number | null | undefined;
    void back.exited.then((exit) => {
      code = exit;
    });
    while (performance.now() < started + serfPatience) {
      const time = seconds(performance.now() - started);
      if (code !== undefined) return `ends itself with exit status ${code} after ${time}`;
      // A failed lookup counts as not seen yet.
      const looks = peers.map((peer) => member(peer, back.name).catch(() => undefined));
      const views = await Promise.all(looks);
      const isSeen = (one: CliMember | undefined): boolean =>
        one?.status === "alive" && one.addr === back.gossip;
      if (views.every(isSeen)) return `shown by all after ${time}`;
      await pause(250);
    }
    return `not shown by all within ${seconds(serfPatience)}`;
  }

  describe("with two gossipd agents among the peers", () => {
    beforeAll(async () => {
      for (const name of ["g1", "g2"]) await startPeer("gossipd", name);
    });

    test.for<Moment>(["before it is missed", "after it failed"])(
      "gossipd's handlers receive the new address exactly once when the node restarts %s",
      async (moment) => {
        const name = `mixed-${moment.slice(0, 5)}`;
        const back = await bringBack("gossipd", name, moment);
        await allSee(name, "alive", back.ip);
        const arrivals = (peer: Agent): string[] =>
          told(peer, name).filter((line) => line.endsWith(` ${back.ip}`));
        const ours = peers.filter(({ kind }) => kind === "gossipd");
        for (const peer of ours) {
          await eventually(`${peer.name} tells where ${name} is`, () => arrivals(peer).length > 0);
        }
        await flushHandlers();
        // If a Serf agent learns of the restart within its coalescing window, it merges the join
        // with the failure.
        for (const peer of peers) expect(arrivals(peer).length).toBeLessThanOrEqual(1);
        for (const peer of ours) {
          const [came = "", ...then] = told(peer, name);
          expect(then).toEqual([
            came.replace("member-join", "member-failed"),
            `member-join ${name} ${back.ip}`,
          ]);
        }
        await allServe(ours, back);
      },
    );

    test.for<{ elder: AgentKind; newcomer: AgentKind; code: number }>([
      { elder: "serf", newcomer: "gossipd", code: 1 },
      { elder: "gossipd", newcomer: "serf", code: 0 },
      { elder: "gossipd", newcomer: "gossipd", code: 1 },
    ])(
      "a new $newcomer agent that claims the name of a live $elder agent exits and the original stays",
      async (row) => {
        const name = `${row.elder}-${row.newcomer}`;
        const elder = await start(row.elder, name, [`-join=${firstPeer()}`]);
        await allSee(name, "alive", elder.ip);
        for (const peer of peers) {
          await eventually(`${peer.name} tells of ${name}`, () => told(peer, name).length > 0);
        }
        const newcomer = await start(row.newcomer, name, [`-join=${firstPeer()}`]);
        expect(await newcomer.exited).toBe(row.code);
        expect(newcomer.output).toMatch(
          /minority in name conflict resolution, quitting \[0 \/ \d+\]/,
        );
        expect(newcomer.output).toContain(elder.gossip);
        await pause(5_000);
        await allSee(name, "alive", elder.ip);
        expect(elder.output).not.toContain("quitting");
        for (const peer of peers)
          expect(told(peer, name)).toEqual([`member-join ${name} ${elder.ip}`]);
        await elder.end();
      },
    );
  });

  describe("with only gossipd peers", () => {
    beforeAll(async () => {
      peers.length = 0;
      for (const name of ["h1", "h2", "h3"]) await startPeer("gossipd", name);
    });

    test.for<Moment>(["before it is missed", "after it failed"])(
      "a Serf agent keeps running and is seen at its new address when it restarts %s",
      async (moment) => {
        const name = `stock-${moment.slice(0, 5)}`;
        const back = await bringBack("serf", name, moment);
        await allSee(name, "alive", back.ip);
        // If it lost the name conflict, it would exit when its conflict query times out.
        await pause(6_000);
        expect(back.output).not.toContain("quitting");
        await allSee(name, "alive", back.ip);
        await allServe(peers, back);
      },
    );
  });
});

function seconds(millis: number): string {
  return `${(millis / 1_000).toFixed(1)} s`;
}
