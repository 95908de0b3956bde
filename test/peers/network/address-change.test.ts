import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent, type CliMember } from "../../support/agent/agents.ts";
import type { AgentKind } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually, pause } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

/** Whether the peers have declared the node failed by the time it restarts. */
type RestartTiming = "before it is missed" | "after it failed";

interface Round {
  readonly kind: AgentKind;
  readonly moment: RestartTiming;
  readonly outcome: string;
}

/**
 * Typical handlers for `member-join` and `member-leave,member-failed`. Serf's load balancer demo
 * keeps one line per server in the HAProxy config, and the labs based on it keep one file per
 * server. `$1` is the path prefix of the agent that runs the script.
 */
const tutorialScripts = {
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
const serfObservationTime = 75_000;

describe.skipIf(missingPrograms("serf").length > 0)("a node that restarts at a new address", () => {
  const ip = freshNet();
  const directory = createTempDir("return");
  const allStarted: Agent[] = [];
  /** The observing agents. They are Serf agents at first, and later suites add gossipd agents. */
  const peers: Agent[] = [];
  const rounds: Round[] = [];
  let host = 1;

  async function start(kind: AgentKind, name: string, args: string[] = []): Promise<Agent> {
    const agent = await Agent.start({ kind, name, ip: ip(host++), args });
    allStarted.push(agent);
    return agent;
  }

  /** Starts a long-lived agent that logs its handler events and runs the tutorial scripts. */
  async function startPeer(kind: AgentKind, name: string): Promise<void> {
    const line = `while read -r name address rest; do echo "$SERF_EVENT $name $address"; done`;
    const basePath = join(directory, name);
    for (const file of [basePath, `${basePath}.cfg`]) writeFileSync(file, "");
    mkdirSync(`${basePath}.nodes`);
    const handlers = [
      `${line} >> ${basePath}`,
      `member-join=sh ${join(directory, "add")} ${basePath}`,
      `member-leave,member-failed=sh ${join(directory, "remove")} ${basePath}`,
    ].map((handler) => `-event-handler=${handler}`);
    const seed = peers.map(({ gossip }) => `-join=${gossip}`).slice(0, 1);
    peers.push(await start(kind, name, [...handlers, ...seed]));
  }

  /** Returns the config lines and the node file that the scripts wrote for server `name`. */
  function readServerEntries(peer: Agent, name: string): { lines: string[]; file: string } {
    const basePath = join(directory, peer.name);
    const lines = readFileSync(`${basePath}.cfg`, "utf8").split("\n");
    const file = join(`${basePath}.nodes`, name);
    return {
      lines: lines.filter((line) => line.includes(` ${name} `)).map((line) => line.trim()),
      file: existsSync(file) ? readFileSync(file, "utf8").trim() : "",
    };
  }

  /** Asserts that the scripts of all `agents` list the restarted node only at its new address. */
  async function expectScriptsServe(agents: readonly Agent[], { ip, name }: Agent): Promise<void> {
    const expected = { lines: [`server ${name} ${ip} check`], file: ip };
    for (const peer of agents) {
      const last = (): unknown => readServerEntries(peer, name);
      await eventually(
        `the bundled handlers of ${peer.name} serve ${name}`,
        () => readServerEntries(peer, name).file === ip,
        {
          last,
        },
      );
      expect({ peer: peer.name, ...readServerEntries(peer, name) }).toEqual({
        peer: peer.name,
        ...expected,
      });
    }
  }

  const firstPeer = (): string => (peers[0] as Agent).gossip;

  /** Returns the handler events that `peer` received about `name`, oldest first. */
  function handlerEvents(peer: Agent, name: string): string[] {
    const lines = readFileSync(join(directory, peer.name), "utf8").split("\n");
    return lines.filter((line) => line.split(" ")[1] === name);
  }

  async function findMember(peer: Agent, name: string): Promise<CliMember | undefined> {
    return (await peer.members()).find((entry) => entry.name === name);
  }

  async function waitForMember(name: string, status: string, address: string, observers = peers) {
    for (const peer of observers) {
      let seen: CliMember | undefined;
      await eventually(
        `${peer.name} shows ${name} ${status} at ${address}`,
        async () => {
          seen = await findMember(peer, name);
          return seen?.status === status && seen.addr === `${address}:7946`;
        },
        { interval: 100, last: () => seen },
      );
    }
  }

  /** Waits until the handlers of all peers have seen a new event, and therefore all earlier ones. */
  async function flushHandlers(): Promise<void> {
    const source = peers[0] as Agent;
    const before = peers.map((peer) => handlerEvents(peer, source.name).length);
    await source.cli(["tags", "-set", `barrier=${host}`]);
    await eventually("the handlers of all peers see the update", () =>
      peers.every((peer, index) => handlerEvents(peer, source.name).length > (before[index] ?? 0)),
    );
  }

  /** Starts a node, kills it and restarts it at a new address. Returns the new agent. */
  async function restartAtNewAddress(
    kind: AgentKind,
    name: string,
    moment: RestartTiming,
  ): Promise<Agent> {
    const first = await start(kind, name, [`-join=${firstPeer()}`]);
    await waitForMember(name, "alive", first.ip);
    // Member events are coalesced, so wait for the join to be dispatched before killing the node.
    for (const peer of peers) {
      await eventually(`${peer.name} reports ${name}`, () => handlerEvents(peer, name).length > 0);
    }
    first.signal("SIGKILL");
    await first.exited;
    if (moment === "after it failed") {
      await waitForMember(name, "failed", first.ip);
      for (const peer of peers) {
        const failed = `member-failed ${name} ${first.ip}`;
        await eventually(`${peer.name} reports that ${name} failed`, () =>
          handlerEvents(peer, name).includes(failed),
        );
      }
    }
    return await start(kind, name, [`-join=${firstPeer()}`]);
  }

  beforeAll(async () => {
    for (const [name, text] of Object.entries(tutorialScripts))
      writeFileSync(join(directory, name), text);
    for (const name of ["s1", "s2", "s3"]) await startPeer("serf", name);
  });

  afterAll(async () => {
    for (const agent of allStarted) await agent.end();
    removeTempDir(directory);
    const lines = rounds.map(({ kind, moment, outcome }) => `  ${kind}, ${moment}: ${outcome}`);
    process.stdout.write(`back among three Serf agents, since its start:\n${lines.join("\n")}\n`);
  });

  test.for<[number, RestartTiming]>([
    [1, "before it is missed"],
    [2, "after it failed"],
    [3, "before it is missed"],
    [4, "after it failed"],
    [5, "before it is missed"],
  ])(
    "round %i: three Serf agents and their handlers see gossipd's new address when it restarts %s",
    async ([round, moment]) => {
      const name = `gossipd-${round}`;
      const restarted = await restartAtNewAddress("gossipd", name, moment);
      const started = performance.now();
      await waitForMember(name, "alive", restarted.ip);
      const time = performance.now() - started;
      rounds.push({
        kind: "gossipd",
        moment,
        outcome: `shown by all after ${formatSeconds(time)}`,
      });
      for (const peer of peers) {
        await eventually(`${peer.name} reports the new address of ${name}`, () =>
          handlerEvents(peer, name).at(-1)?.endsWith(` ${restarted.ip}`),
        );
        expect(handlerEvents(peer, name).map((line) => line.split(" ")[0])).toEqual([
          "member-join",
          "member-failed",
          "member-join",
        ]);
      }
      await expectScriptsServe(peers, restarted);
      await restarted.cli(["leave"]);
    },
  );

  test("measures how Serf agents handle a restart at a new address, as a baseline for gossipd", async () => {
    const moments: RestartTiming[] = [
      "before it is missed",
      "after it failed",
      "before it is missed",
      "after it failed",
      "before it is missed",
    ];
    const results = await Promise.all(
      moments.map(async (moment, index): Promise<Round> => {
        const name = `serf-${index + 1}`;
        const restarted = await restartAtNewAddress("serf", name, moment);
        const outcome = await observeOutcome(restarted);
        // An agent that its peers have not accepted misses their gossip, which disturbs later tests.
        await restarted.end();
        return { kind: "serf", moment, outcome };
      }),
    );
    rounds.push(...results);
  });

  /** Returns whether a restarted agent exits, is seen by all peers, or neither. */
  async function observeOutcome(restarted: Agent): Promise<string> {
    const started = performance.now();
    let code: number | null | undefined;
    void restarted.exited.then((exit) => {
      code = exit;
    });
    while (performance.now() < started + serfObservationTime) {
      const time = formatSeconds(performance.now() - started);
      if (code !== undefined) return `ends itself with exit status ${code} after ${time}`;
      // A failed lookup counts as not seen yet.
      const lookups = peers.map((peer) => findMember(peer, restarted.name).catch(() => undefined));
      const views = await Promise.all(lookups);
      const isSeen = (entry: CliMember | undefined): boolean =>
        entry?.status === "alive" && entry.addr === restarted.gossip;
      if (views.every(isSeen)) return `shown by all after ${time}`;
      await pause(250);
    }
    return `not shown by all within ${formatSeconds(serfObservationTime)}`;
  }

  describe("with two gossipd agents among the peers", () => {
    beforeAll(async () => {
      for (const name of ["g1", "g2"]) await startPeer("gossipd", name);
    });

    test.for<RestartTiming>(["before it is missed", "after it failed"])(
      "gossipd's handlers receive the new address exactly once when the node restarts %s",
      async (moment) => {
        const name = `mixed-${moment.slice(0, 5)}`;
        const restarted = await restartAtNewAddress("gossipd", name, moment);
        await waitForMember(name, "alive", restarted.ip);
        const arrivals = (peer: Agent): string[] =>
          handlerEvents(peer, name).filter((line) => line.endsWith(` ${restarted.ip}`));
        const gossipdPeers = peers.filter(({ kind }) => kind === "gossipd");
        for (const peer of gossipdPeers) {
          await eventually(
            `${peer.name} reports the new address of ${name}`,
            () => arrivals(peer).length > 0,
          );
        }
        await flushHandlers();
        // If a Serf agent learns of the restart within its coalescing window, it merges the join
        // with the failure.
        for (const peer of peers) expect(arrivals(peer).length).toBeLessThanOrEqual(1);
        for (const peer of gossipdPeers) {
          const [joinLine = "", ...laterLines] = handlerEvents(peer, name);
          expect(laterLines).toEqual([
            joinLine.replace("member-join", "member-failed"),
            `member-join ${name} ${restarted.ip}`,
          ]);
        }
        await expectScriptsServe(gossipdPeers, restarted);
      },
    );

    test.for<{ elder: AgentKind; newcomer: AgentKind; code: number }>([
      { elder: "serf", newcomer: "gossipd", code: 1 },
      { elder: "gossipd", newcomer: "serf", code: 0 },
      { elder: "gossipd", newcomer: "gossipd", code: 1 },
    ])(
      "a new $newcomer agent exits when it claims the name of a live $elder agent, which keeps running",
      async (row) => {
        const name = `${row.elder}-${row.newcomer}`;
        const original = await start(row.elder, name, [`-join=${firstPeer()}`]);
        // The agents of earlier tests also vote, for whichever address they learn first.
        const voters = allStarted.filter(({ isRunning }) => isRunning);
        await waitForMember(name, "alive", original.ip, voters);
        for (const peer of peers) {
          await eventually(
            `${peer.name} reports ${name}`,
            () => handlerEvents(peer, name).length > 0,
          );
        }
        const newcomer = await start(row.newcomer, name, [`-join=${firstPeer()}`]);
        expect(await newcomer.exited).toBe(row.code);
        expect(newcomer.output).toMatch(
          /minority in name conflict resolution, quitting \[0 \/ \d+\]/,
        );
        expect(newcomer.output).toContain(original.gossip);
        await pause(5_000);
        await waitForMember(name, "alive", original.ip);
        expect(original.output).not.toContain("quitting");
        for (const peer of peers)
          expect(handlerEvents(peer, name)).toEqual([`member-join ${name} ${original.ip}`]);
        await original.end();
      },
    );
  });

  describe("with only gossipd peers", () => {
    beforeAll(async () => {
      peers.length = 0;
      for (const name of ["h1", "h2", "h3"]) await startPeer("gossipd", name);
    });

    test.for<RestartTiming>(["before it is missed", "after it failed"])(
      "a Serf agent keeps running and is seen at its new address when it restarts %s",
      async (moment) => {
        const name = `stock-${moment.slice(0, 5)}`;
        const restarted = await restartAtNewAddress("serf", name, moment);
        await waitForMember(name, "alive", restarted.ip);
        // If it lost the name conflict, it would exit when its conflict query times out.
        await pause(6_000);
        expect(restarted.output).not.toContain("quitting");
        await waitForMember(name, "alive", restarted.ip);
        await expectScriptsServe(peers, restarted);
      },
    );
  });
});

function formatSeconds(millis: number): string {
  return `${(millis / 1_000).toFixed(1)} s`;
}
