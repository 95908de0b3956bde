import { pause } from "../../support/harness/waiting.ts";
import type { Scenario } from "./compare.ts";
import { type Lab, recorder, waitForFileCommand } from "./lab.ts";

/** A recorder whose runs do not end until the file `go` exists. */
const blockedRecorder = `*=${recorder}; ${waitForFileCommand("go")}`;

const userEvents = /^user/;

/** Drops all packets between two groups of hosts, and returns a function that ends the partition. */
function partition(lab: Lab, left: string, right: string): () => void {
  const pairs = [...left].flatMap((a) => [...right].map((b) => [lab.host(a), lab.host(b)]));
  return lab.network.drop(
    ...pairs.flatMap(([a, b]) => [
      { from: a, to: b },
      { from: b, to: a },
    ]),
  );
}

/** Waits until `name` has handled everything that it knows of, by changing its own tags. */
async function settle(lab: Lab, name: string): Promise<void> {
  await lab.cli(name, "tags", "-set", "settled=true");
  await lab.waitForEvents(name, `update ${name}`);
}

/** Starts `a` and `b` without seeds, and connects them with the `join` command. */
async function startSeedlessPair(lab: Lab, args: string[] = []): Promise<void> {
  await Promise.all([lab.start("a"), lab.start("b", { args })]);
  await lab.cli("a", "join", lab.host("b").ip);
  await lab.waitForEvents("a", "join b");
  await lab.waitForEvents("b", "join a", "join b");
}

/** Which events a handler has received after reloads, restarts and network faults. */
export const deliveryScenarios: readonly Scenario[] = [
  {
    title: "a reload that edits a busy handler's command loses no queued event",
    async run(lab) {
      const configure = (handler) =>
        lab.write("agent.json", JSON.stringify({ event_handlers: [handler] }));
      configure(blockedRecorder);
      await lab.start("a", { handlers: [], args: ["-config-file=agent.json"] });
      await lab.waitForEvents("a", "join a");
      for (const version of ["v1", "v2"]) await lab.send("a", version);
      configure(`*=${recorder}`);
      lab.agent("a").signal("SIGHUP");
      await lab.waitForLog("a", "Reloading");
      await lab.send("a", "v3");
      lab.write("go");
      await lab.waitForEvents("a", "user v3");
      return lab.events("a", userEvents);
    },
    serf: ["user v1", "user v2", "user v3"],
  },
  {
    title: "an agent starts directly after leave, while the old one's handler is still running",
    async run(lab) {
      await lab.start("a", { handlers: [blockedRecorder] });
      await lab.waitForEvents("a", "join a");
      await lab.cli("a", "leave");
      await lab.start("next", { host: "a" });
      await lab.waitForEvents("next", "join next");
      return lab.events("next");
    },
    serf: ["join next"],
  },
  {
    title: "an agent with a snapshot handles the event that it missed, and no other again",
    hosts: 2,
    extensions: ["Event ages"],
    async run(lab) {
      const args = ["-snapshot=snapshot", "-rejoin"];
      await startSeedlessPair(lab, args);
      await lab.send("b", "v1");
      await lab.waitForEvents("b", "user v1");
      await lab.waitForEvents("a", "user v1");
      await lab.agent("b").stop();
      await lab.send("a", "v2");
      await lab.start("b", { args });
      await lab.waitForEvents("b", "user v2", "join b", "join b");
      await settle(lab, "b");
      return lab.events("b", userEvents);
    },
    serf: ["user v1", "user v2"],
  },
  {
    title: "each filter of members, queries and handlers is given an empty value",
    hosts: 2,
    async run(lab) {
      await lab.start("a", { args: ["-tag=role=web"], handlers: [`=${recorder}`, "query:=echo"] });
      await lab.join("b", { handlers: [`user:=${recorder}`, "query:=echo"] });
      await lab.waitForEvents("a", "join b");
      await lab.send("a", "v1");
      await lab.waitForEvents("b", "user v1");
      const selected: Record<string, string> = {};
      for (const flag of ["-name=", "-status=", "-role=", "-tag=role=", "-tag=other="]) {
        const names = (await lab.cli("a", "members", flag)).match(/^[ab]\b/gm) ?? [];
        selected[`members ${flag}`] = names.sort().join();
      }
      for (const flag of ["-node=", "-tag=role="]) {
        const output = await lab.cli("a", "query", "-format=json", "-timeout=3s", flag, "q");
        selected[`query ${flag}`] = Object.keys(JSON.parse(output).Responses ?? {})
          .sort()
          .join();
      }
      return selected;
    },
    serf: {
      "members -name=": "a,b",
      "members -status=": "a,b",
      "members -role=": "a,b",
      "members -tag=role=": "b",
      "members -tag=other=": "a,b",
      "query -node=": "",
      "query -tag=role=": "a,b",
    },
  },
  {
    title: "a new member skips the events that were sent before it started",
    hosts: 2,
    async run(lab) {
      await lab.start("a");
      await lab.send("a", "v1");
      // Serf would still gossip the event to its first peer, so that peer goes first.
      await lab.join("first", { host: "b" });
      await lab.waitForEvents("a", "join first");
      await lab.cli("first", "leave");
      await lab.join("b");
      await lab.send("a", "v2");
      await lab.waitForEvents("b", "user v2");
      return lab.events("b", userEvents);
    },
    isSlow: true,
    serf: ["user v2"],
  },
  {
    title: "a restarted agent without a snapshot is contacted by a peer that has old events",
    hosts: 2,
    isSlow: true,
    extensions: ["Event ages"],
    async run(lab) {
      await startSeedlessPair(lab);
      await lab.send("a", "v1");
      await lab.waitForEvents("b", "user v1");
      await lab.agent("b").kill();
      await lab.waitForEvents("a", "failed b");
      await lab.start("b");
      await lab.send("a", "v2");
      await lab.waitForEvents("b", "user v2", "join b", "join b");
      await lab.cli("a", "join", lab.host("b").ip);
      await settle(lab, "b");
      return lab.events("b", userEvents).sort();
    },
    serf: ["user v1", "user v1", "user v2"],
    difference: {
      row: "Other members contact a restarted agent first",
      gossipd: ["user v1", "user v2"],
    },
  },
  {
    title: "a slow handler sees a member leave before another joins at its address",
    hosts: 3,
    isSlow: true,
    extensions: ["Immediate events"],
    async run(lab) {
      await lab.start("a", { handlers: [blockedRecorder] });
      await lab.waitForEvents("a", "join a");
      await lab.join("c");
      await lab.join("b");
      await lab.waitForEvents("c", "join b");
      await lab.cli("b", "leave");
      await lab.waitForLog("a", "EventMemberLeave: b");
      // Serf emits the events of one coalescing period in random order.
      await pause(4_000);
      await lab.join("next", { host: "b" });
      await lab.waitForEvents("c", "join next");
      lab.write("go");
      await lab.waitForEvents("a", "leave b", "join next");
      return lab.events("a", /leave|next/);
    },
    serf: ["leave b", "join next"],
  },
  {
    title: "events that are sent on both sides of a partition reach every member once",
    hosts: 4,
    isSlow: true,
    extensions: ["Seed retry"],
    async run(lab) {
      await lab.startCluster("abcd");
      const heal = partition(lab, "ab", "cd");
      await lab.send("a", "left");
      await lab.send("d", "right");
      for (const name of "ab") await lab.waitForEvents(name, "failed c", "failed d");
      for (const name of "cd") await lab.waitForEvents(name, "failed a", "failed b");
      heal();
      for (const name of "abcd") await lab.waitForEvents(name, "user left", "user right");
      return [..."abcd"].map((name) => lab.events(name, userEvents).sort());
    },
    serf: Array(4).fill(["user left", "user right"]),
  },
  {
    title: "an event and a tag change arrive once although all their gossip is lost",
    hosts: 3,
    isSlow: true,
    extensions: ["Eager gossip", "Early push/pull"],
    async run(lab) {
      await lab.startCluster("abc");
      lab.network.drop({ from: lab.host("a"), protocol: "udp" });
      await lab.send("a", "v1");
      await lab.cli("a", "tags", "-set", "version=1");
      await lab.waitForEvents("c", "user v1", "update a");
      return lab.events("c", /^(?!join)/).sort();
    },
    serf: ["update a", "user v1"],
  },
  {
    title: "a member without seeds is killed and restarted a moment later",
    hosts: 2,
    isSlow: true,
    extensions: ["Crash detection", "Name check before reconnecting"],
    async run(lab) {
      await startSeedlessPair(lab);
      await lab.agent("b").kill();
      await pause(1_500);
      lab.write("b.events");
      await lab.start("b");
      await lab.waitForEvents("b", "join a");
      await lab.send("b", "back");
      await lab.waitForEvents("a", "user back");
      await settle(lab, "a");
      return lab.events("a", / b$/).at(-1);
    },
    serf: "join b",
  },
  {
    title: "a member without seeds is stopped with SIGTERM and restarted",
    hosts: 2,
    isSlow: true,
    extensions: ["Reconnect after a leave"],
    async run(lab) {
      await startSeedlessPair(lab);
      await lab.agent("b").stop();
      lab.write("b.events");
      await lab.start("b");
      await lab.waitForEvents("b", "join a");
      await lab.send("b", "back");
      await lab.waitForEvents("a", "user back");
      await settle(lab, "a");
      return lab.events("a", / b$/).at(-1);
    },
    serf: "join b",
  },
  {
    title: "a member whose first network leads nowhere joins at its address on the second",
    hosts: 2,
    isSlow: true,
    extensions: ["Guess verification"],
    async run(lab) {
      lab.network.addInterface("eth1", "10.80.0");
      lab.network.drop({ from: lab.host("a"), to: lab.host("b") });
      const handlers = ["member-join=grep ^b | cut -f2 >>addresses"];
      await lab.start("a", { args: ["-bind=10.80.0.1"], handlers });
      const setUp = "ip route add default via 10.80.0.254";
      await lab.start("b", { args: ["-bind=0.0.0.0"], setUp });
      await lab.cli("b", "join", "10.80.0.1");
      return await lab.waitForFile("addresses");
    },
    serf: ["10.80.0.2"],
  },
  {
    title: "a member without a key joins over an overlay network outside the RFC 1918 ranges",
    hosts: 2,
    extensions: ["Source filter"],
    async run(lab) {
      lab.network.addInterface("eth1", "100.64.0");
      const handlers = ["member-join=grep ^b | cut -f2 >>addresses"];
      await lab.start("a", { args: ["-bind=100.64.0.1"], handlers });
      await lab.start("b", { args: ["-bind=100.64.0.2", "-join=100.64.0.1"] });
      return await lab.waitForFile("addresses");
    },
    serf: ["100.64.0.2"],
  },
  {
    title: "a change of the state tag runs a balancer's handler once",
    hosts: 2,
    isSlow: true,
    extensions: ["State announcements"],
    async run(lab) {
      await lab.startCluster("ab", { args: ["-tag=balancer=web"] });
      await lab.cli("b", "tags", "-set", "state=draining");
      await lab.waitForEvents("a", "update b");
      // gossipd repeats the change for 4.5 s. Serf would report it again with any later member event.
      await pause(8_000);
      return lab.events("a", / b$/);
    },
    serf: ["join b", "update b"],
  },
  {
    title: "a balancer handles a leave and the next query once in a cluster of 20",
    hosts: 20,
    isSlow: true,
    extensions: ["Direct drain queries"],
    async run(lab) {
      const drained = JSON.stringify({ balancer: "web", node: "t", state: "out", inUse: 0 });
      const handlers = [
        `member-leave,query:load=${recorder}`,
        `query:lb-drained=echo '${drained}'`,
      ];
      await lab.start("a", { args: ["-tag=balancer=web"], handlers });
      for (const name of "bcdefghijklmnopqrst") await lab.join(name, { handlers: [] });
      await lab.cli("t", "leave");
      await lab.waitForEvents("a", "leave t");
      // This member has not seen the drain's queries, so its query can have their Lamport time.
      await lab.cli("s", "query", "load", "now");
      await lab.waitForEvents("a", "query now");
      return lab.events("a");
    },
    serf: ["leave t", "query now"],
  },
  {
    title: "a member that failed long ago restarts with its first incarnation, and rejoins",
    hosts: 3,
    isSlow: true,
    extensions: ["Rejoin verification"],
    async run(lab) {
      await lab.start("a");
      for (const name of "bc") await lab.join(name);
      await lab.waitForEvents("b", "join c");
      await lab.agent("c").kill();
      await lab.waitForEvents("b", "failed c");
      // memberlist forgets the incarnation of a member that has been dead for 30 s.
      await pause(35_000);
      lab.write("b.events");
      await lab.join("c");
      await lab.waitForEvents("b", "join c");
      await settle(lab, "b");
      return lab.events("b", / c$/);
    },
    serf: ["join c"],
  },
  {
    title: "a server that is paused for a second, with its TCP packets dropped, does not fail",
    hosts: 3,
    isSlow: true,
    extensions: ["Server pings", "Server connections", "Neighbour connections"],
    async run(lab) {
      const pools = [{ members: "role=web", port: 7946 }];
      const balancers = [{ config: `${lab.directory}/servers`, reload: ["true"], pools }];
      lab.write("servers", "# gossipd begin web\n# gossipd end web\n");
      lab.write("lb.json", JSON.stringify({ state_dir: `${lab.directory}/lb`, balancers }));
      await lab.start("a", { args: lab.extraFlags("-lb=lb.json") });
      for (const name of "bc") await lab.join(name, { args: ["-tag=role=web"] });
      await lab.waitForEvents("a", "join b", "join c");
      const heal = lab.network.drop({ from: lab.host("b"), protocol: "tcp" });
      lab.agent("b").freeze();
      await pause(1_000);
      lab.agent("b").thaw();
      heal();
      await lab.send("b", "awake");
      await lab.waitForEvents("a", "user awake");
      await settle(lab, "a");
      return lab.events("a", / b$/);
    },
    serf: ["join b"],
  },
  {
    title: "the last survivor reports the failure of all its peers, and their return",
    hosts: 3,
    isSlow: true,
    extensions: ["Isolation check"],
    async run(lab) {
      await lab.startCluster("abc");
      const heal = partition(lab, "a", "bc");
      await lab.waitForEvents("a", "failed b", "failed c");
      heal();
      await lab.waitForEvents("a", "join b", "join b", "join c", "join c");
      return lab.events("a", / b$/);
    },
    serf: ["join b", "failed b", "join b"],
  },
  {
    title: "most hosts lose power directly after joining together, as an event is sent",
    hosts: 6,
    isSlow: true,
    extensions: ["Bounded probe rounds", "Join storm sync", "Ring neighbours"],
    async run(lab) {
      await lab.startCluster("ab");
      await Promise.all([..."cdef"].map((name) => lab.join(name)));
      partition(lab, "ab", "cdef");
      await lab.send("b", "v1");
      await lab.waitForEvents("a", "user v1", ...[..."cdef"].map((name) => `failed ${name}`));
      return lab.events("a", /^(?!join)/).sort();
    },
    serf: ["failed c", "failed d", "failed e", "failed f", "user v1"],
  },
  {
    title: "a new member sends an event while its membership updates exceed a packet",
    hosts: 5,
    isSlow: true,
    extensions: ["Second packet"],
    async run(lab) {
      const args = [`-tag=padding=${"x".repeat(480)}`];
      await lab.startCluster("abcd", { args });
      await lab.join("e", { args });
      await lab.send("e", "v1");
      for (const name of "abcd") {
        await lab.waitForEvents(name, "join e", "user v1");
        await settle(lab, name);
      }
      return [..."abcd"].map((name) => lab.events(name, /^user| e$/).sort());
    },
    serf: Array(4).fill(["join e", "user v1"]),
  },
  {
    title: "a second agent joins under the name of a running member",
    hosts: 4,
    isSlow: true,
    extensions: ["Address change verification", "Name reclaim"],
    async run(lab) {
      await lab.startCluster("abc");
      const original = lab.agent("b");
      const duplicate = await lab.start("b", { host: "d", handlers: [] });
      await lab.cli("b", "join", lab.host("a").ip);
      const exit = await duplicate.ended;
      await settle(lab, "a");
      return [exit, original.isRunning, lab.events("a", / b$/)];
    },
    serf: ["exit status 0", true, ["join b"]],
    difference: {
      row: "Two members use the same name",
      gossipd: ["exit status 1", true, ["join b"]],
    },
  },
];
