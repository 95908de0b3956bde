import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { Sidecar, type SidecarDeps } from "../../src/cli/lb/watch.js";
import { eventually } from "../../src/kit/waiting.js";
import type { LbCommand } from "../../src/lb/host.js";
import type { ClusterView } from "../../src/lb/model.js";
import { RpcClient } from "../../src/rpc/client.js";
import { Bench } from "../rpc/bench.js";
import { member } from "../rpc/scripted-api.js";
import { RecordedLog } from "../support/recorded-log.js";

const lb = member("lb1", { ip: [10, 0, 0, 1] });
const web1 = member("web1", { ip: [10, 0, 0, 2], tags: { role: "web" } });
const web2 = member("web2", { ip: [10, 0, 0, 3], tags: { role: "web" } });

/** Starts a fake agent named lb1 with the given members. */
async function agentWith(...known: readonly ReturnType<typeof member>[]): Promise<Bench> {
  const bench = await Bench.start();
  bench.api.known = known;
  bench.api.sections = new Map([["agent", new Map([["name", "lb1"]])]]);
  return bench;
}

/** Runs a sidecar with a stub load balancer that records its views and commands. */
class Watched {
  readonly views: ClusterView[] = [];
  readonly orders: LbCommand[] = [];
  readonly log = new RecordedLog();
  /** The agent that the sidecar reaches on its next connection attempt. */
  agent: Bench;
  readonly ended: Promise<void>;
  stop: () => void = () => {};

  constructor(
    agent: Bench,
    parts: Partial<SidecarDeps> = {},
    kept = { names: ["edge", "api"], includesSelf: false },
  ) {
    this.agent = agent;
    const stopped = new Promise<void>((resolve) => {
      this.stop = resolve;
    });
    const sidecar = new Sidecar({
      connect: () => RpcClient.connect({ host: "127.0.0.1", port: this.agent.port, authKey: "" }),
      balancer: {
        ...kept,
        update: (view) => void this.views.push(view),
        drainStatus: (node) => {
          const known = this.last?.members.find(({ name }) => name === node);
          const state = known?.tags.get("state") === "draining" ? "draining" : "serving";
          return [{ balancer: "edge", node, state, inUse: 1 }];
        },
        execute: (order) => {
          this.orders.push(order);
          return "paused";
        },
        status: () => ({
          at: "",
          keeper: null,
          self: "lb1",
          joined: true,
          virtualIp: null,
          balancers: [],
        }),
      },
      settleTime: 40,
      settleLimit: 2_000,
      pollInterval: 5_000,
      log: this.log,
      now: () => performance.now(),
      after: (delay, run) => {
        const timer = setTimeout(run, delay);
        return () => clearTimeout(timer);
      },
      ...parts,
    });
    this.ended = sidecar.run(stopped);
    onTestFinished(async () => {
      this.stop();
      await this.ended;
    });
  }

  get last(): ClusterView | undefined {
    return this.views.at(-1);
  }

  /** Member names in the latest view. */
  get names(): string[] {
    return (this.last?.members ?? []).map(({ name }) => name);
  }

  /** Waits until the latest view satisfies `predicate`. */
  async sees(what: string, probe: (view: ClusterView) => boolean): Promise<ClusterView> {
    return await eventually(
      what,
      () => (this.last !== undefined && probe(this.last) ? this.last : undefined),
      { interval: 5, last: () => this.last },
    );
  }
}

const hex = (text: string): string => Buffer.from(text).toString("hex");

test("passes the agent's members to the load balancer as a view", async () => {
  const watched = new Watched(await agentWith(lb, web1));
  const view = await watched.sees("a view", () => true);
  expect(view).toEqual({
    self: "lb1",
    members: [
      {
        name: "lb1",
        ip: "10.0.0.1",
        gossipPort: 7946,
        tags: new Map(),
        status: "alive",
        suspected: false,
      },
      {
        name: "web1",
        ip: "10.0.0.2",
        gossipPort: 7946,
        tags: new Map([["role", "web"]]),
        status: "alive",
        suspected: false,
      },
    ],
    health: { isolated: false, awareness: 0 },
    joined: true,
  });
});

test("re-reads the member list after any member event, ignoring the event's content", async () => {
  const agent = await agentWith(lb, web1);
  const watched = new Watched(agent);
  await watched.sees("one server", () => watched.names.length === 2);
  agent.api.known = [lb, web1, web2];
  agent.api.emit({ kind: "member", event: "member-leave", members: [web1] });
  await watched.sees("the other server", () => watched.names.includes("web2"));
  expect(watched.names).toEqual(["lb1", "web1", "web2"]);
});

test("detects a change without an event by polling", async () => {
  const agent = await agentWith(lb, web1);
  const watched = new Watched(agent, { pollInterval: 50 });
  await watched.sees("one server", () => watched.names.length === 2);
  agent.api.known = [lb, web1, web2];
  await watched.sees("the other server", () => watched.names.includes("web2"));
});

describe("balancer tag", () => {
  test("does not touch the tag when it manages no balancers", async () => {
    const agent = await agentWith(lb, web1);
    const watched = new Watched(agent, {}, { names: [], includesSelf: false });
    await eventually("it follows", () => watched.names.includes("web1"));
    watched.stop();
    await watched.ended;
    expect(agent.api.calls.filter((call) => call.startsWith("setTags"))).toEqual([]);
  });

  test("sets the tag at startup and removes it at shutdown", async () => {
    const agent = await agentWith(lb, web1);
    const watched = new Watched(agent);
    const tagged = 'setTags [["balancer","edge,api"]] []';
    await eventually("the tag is set", () => agent.api.calls.includes(tagged));
    watched.stop();
    await watched.ended;
    expect(agent.api.calls.at(-1)).toBe('setTags [] ["balancer"]');
  });

  test("does not set the tag again when it already has the right value", async () => {
    const agent = await agentWith(lb, web1);
    agent.api.sections = new Map([
      ["agent", new Map([["name", "lb1"]])],
      ["tags", new Map([["balancer", "edge,api"]])],
    ]);
    const watched = new Watched(agent, { pollInterval: 50 });
    await eventually("members were read again", () => watched.views.length > 2);
    expect(agent.api.calls).toEqual([]);
  });

  test("logs a warning and keeps running when the tag cannot be set", async () => {
    const agent = await agentWith(lb, web1);
    agent.api.failure = "tags are too long";
    const watched = new Watched(agent, { pollInterval: 50 });
    await eventually("it is told", () =>
      watched.log.at("warn").includes("tag balancer cannot be set"),
    );
    agent.api.known = [lb, web1, web2];
    await watched.sees("the other server", () => watched.names.includes("web2"));
  });
});

describe("sidecar queries", () => {
  test("responds to lb-drained from a freshly read member list", async () => {
    const agent = await agentWith(lb, web1);
    const watched = new Watched(agent);
    await watched.sees("a view", () => true);
    agent.api.known = [lb, member("web1", { tags: { role: "web", state: "draining" } })];
    const query = {
      kind: "query",
      id: 7,
      ltime: 1,
      name: "lb-drained",
      expiresIn: 10_000,
    } as const;
    agent.api.emit({ ...query, payload: Buffer.from("web1") });
    const line = '{"balancer":"edge","node":"web1","state":"draining","inUse":1}\n';
    const answer = await eventually("an answer", () =>
      agent.api.calls.find((call) => call.startsWith("respond")),
    );
    expect(answer).toBe(`respond 7 ${hex(line)}`);
  });

  test("executes an lb-order command and responds with the result", async () => {
    const agent = await agentWith(lb, web1);
    const watched = new Watched(agent);
    await watched.sees("a view", () => true);
    const query = { kind: "query", id: 8, ltime: 1, name: "lb-order", expiresIn: 10_000 } as const;
    agent.api.emit({ ...query, payload: Buffer.from('{"kind":"pause"}') });
    await eventually("an answer", () => agent.api.calls.includes(`respond 8 ${hex("paused")}`));
    expect(watched.orders).toEqual([{ kind: "pause" }]);
  });
});

describe("sidecar with an unreachable agent", () => {
  test("keeps the last view and marks it as isolated", async () => {
    const agent = await agentWith(lb, web1, web2);
    const watched = new Watched(agent);
    await watched.sees("a view", () => true);
    await agent.server.close();
    const view = await watched.sees("isolated", ({ health }) => health.isolated);
    expect(view.joined).toBe(true);
    expect(watched.names).toEqual(["lb1", "web1", "web2"]);
  });

  test("ignores a restarted agent's member list until it contains other members", async () => {
    const first = await agentWith(lb, web1, web2);
    const watched = new Watched(first);
    await watched.sees("a view", () => true);
    const second = await agentWith(lb);
    watched.agent = second;
    await first.server.close();
    const warning = "agent knows nobody else, the pools stay";
    await eventually("it is told", () => watched.log.at("warn").includes(warning));
    expect(watched.names).toEqual(["lb1", "web1", "web2"]);
    expect(watched.last?.health.isolated).toBe(true);
    second.api.known = [lb, web2];
    second.api.emit({ kind: "member", event: "member-join", members: [web2] });
    await watched.sees("the cluster", ({ health }) => !health.isolated);
    expect(watched.names).toEqual(["lb1", "web2"]);
  });

  test("ignores a restarted agent's member list until it is stable", async () => {
    const first = await agentWith(lb, web1, web2);
    const watched = new Watched(first, { settleTime: 400 });
    await watched.sees("a view", () => true);
    const second = await agentWith(lb, web1);
    watched.agent = second;
    await first.server.close();
    await eventually("it is followed again", () => second.api.subscriptions > 0);
    second.api.known = [lb, web1, web2];
    await watched.sees("the cluster", ({ health }) => !health.isolated);
    const sizes = watched.views.map(({ members }) => members.length);
    expect(sizes.every((size) => size === 3)).toBe(true);
  });

  test("stops polling when the connection is lost during a poll", async () => {
    const agent = await agentWith(lb, web1);
    let isCut = false;
    const way = createServer((client) => {
      const server = connect(agent.port, "127.0.0.1");
      for (const one of [client, server]) one.on("error", () => {});
      server.pipe(client);
      client.on("data", (request) => {
        if (!isCut) return server.write(request);
        way.close();
        client.destroy();
        return server.destroy();
      });
    });
    way.listen(0, "127.0.0.1");
    await once(way, "listening");
    const { port } = way.address() as AddressInfo;
    let polls = 0;
    const watched = new Watched(agent, {
      connect: () => RpcClient.connect({ host: "127.0.0.1", port, authKey: "" }),
      pollInterval: 21,
      after: (delay, run) => {
        if (delay === 21) polls += 1;
        const timer = setTimeout(run, delay);
        return () => clearTimeout(timer);
      },
    });
    await eventually("it polls", () => polls > 2);
    isCut = true;
    const losses = (): number => watched.log.at("warn").length;
    await eventually("it is lost", () => losses() > 0);
    const before = polls;
    await eventually("it is sought again", () => losses() > 1);
    expect(polls).toBe(before);
  });

  test("retries the connection and stops promptly at shutdown", async () => {
    const agent = await agentWith(lb, web1);
    await agent.server.close();
    const watched = new Watched(agent);
    const retries = (): number => watched.log.at("warn").length;
    await eventually("it is sought again", () => retries() > 1);
    expect(watched.views).toEqual([]);
    watched.stop();
    await watched.ended;
  });
});

describe("sidecar with an agent that has no peers", () => {
  test("reports the view as not joined", async () => {
    const watched = new Watched(await agentWith(lb));
    const view = await watched.sees("a view", () => true);
    expect(view).toMatchObject({ joined: false, health: { isolated: false } });
  });

  test("reports the view as joined when the local node can be a server", async () => {
    const watched = new Watched(await agentWith(lb), {}, { names: ["edge"], includesSelf: true });
    expect(await watched.sees("a view", () => true)).toMatchObject({ joined: true });
  });
});
