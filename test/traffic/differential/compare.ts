import { expect } from "vitest";
import { freshNet } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { InProcessBalancer } from "../harness/in-process-balancer.ts";
import type { Certificate } from "./certificate.ts";
import { type Reply, sendRequest } from "./clients.ts";
import { Origins, originPort } from "./origins.ts";

export interface Server {
  readonly name: string;
  readonly ip: string;
  /** Weight as a multiple of the default. */
  readonly weight: number;
}

/** A running proxy. */
export interface Proxy {
  readonly ip: string;
  /** Returns what the proxy reports about each server in rotation, by address. */
  readSettings(): Promise<unknown>;
  /** Reloads the proxy as an operator would, and waits for the previous workers to exit. */
  reload(): Promise<void>;
  stop(): Promise<void>;
}

/** One proxy configuration, which can be run with hand-written servers or with a managed block. */
export interface Subject {
  readonly protocol: "tcp" | "udp";
  readonly distribution: Distribution;
  /** Whether a client that sends the same key twice must reach the same server. */
  readonly hasAffinity: boolean;
  readonly weights: "default" | "tagged";
  startByHand(ip: string, servers: readonly Server[], neighbour: Server): Promise<Proxy>;
  /** `servers` are the first members. Returns the proxy and its balancer's keys in `lb.json`. */
  startManaged(
    ip: string,
    servers: readonly Server[],
    neighbour: Server,
  ): Promise<{ proxy: Proxy; balancer: Record<string, unknown> }>;
}

/**
 * How closely two equivalent configurations divide the traffic. `even` algorithms agree to within a
 * few requests, and `hashed` ones depend on server IDs and order. `random` ones agree only on which
 * servers are used, as do `load-based` ones, which depend on when connections close. `ordered` ones
 * send everything to whichever server comes first.
 */
export type Distribution = "even" | "load-based" | "hashed" | "random" | "ordered";

/** How many requests to send, how many at a time, and by how much a server's share may differ. */
const sampling = {
  even: { requests: 60, concurrency: 6, tolerance: 0.06 },
  "load-based": { requests: 40, concurrency: 1, tolerance: undefined },
  hashed: { requests: 150, concurrency: 10, tolerance: 0.35 },
  random: { requests: 150, concurrency: 10, tolerance: undefined },
  ordered: { requests: 5, concurrency: 1, tolerance: undefined },
};

type MemberState = "ready" | "draining" | "failed";

const steps: readonly { title: string; members: Record<string, MemberState>; reload?: true }[] = [
  { title: "at the start", members: { web1: "ready", web2: "ready" } },
  { title: "after a join", members: { web1: "ready", web2: "ready", web3: "ready" } },
  { title: "after a drain", members: { web1: "draining", web2: "ready", web3: "ready" } },
  {
    title: "after an operator's reload",
    members: { web1: "draining", web2: "ready", web3: "ready" },
    reload: true,
  },
  { title: "after a failure", members: { web2: "ready", web3: "failed", web4: "ready" } },
];

/**
 * Takes a managed block through joins, a drain, a reload and a failure. After each step, compares
 * it with a second proxy in which the same servers are written by hand.
 */
export async function compareWithHandWritten(
  subject: Subject,
  certificate: Certificate,
): Promise<void> {
  const net = freshNet();
  const neighbour = { name: "neighbour", ip: net(10), weight: 1 };
  const servers = [1, 2, 3, 4].map((n) => ({
    name: `web${n}`,
    ip: net(10 + n),
    weight: subject.weights === "tagged" && n === 2 ? 2 : 1,
  }));
  const origins = new Origins(certificate);
  for (const { name, ip } of [neighbour, ...servers]) await origins.start(name, ip);
  let managed: { proxy: Proxy; balancer: InProcessBalancer } | undefined;
  /** A client whose cookie pins it to web2, which is ready in every step. */
  let pinned: Reply | undefined;
  for (const [index, { title, members, reload }] of steps.entries()) {
    const ready = servers.filter(({ name }) => members[name] === "ready");
    for (const [name, state] of Object.entries(members)) if (state === "failed") origins.stop(name);

    const reference = await subject.startByHand(net(100 + index), ready, neighbour);
    const expectedSettings = await reference.readSettings();
    const expected = await sampleTraffic(subject, reference, index);
    await reference.stop();
    expect(expected.errors, `the hand-written config ${title}`).toEqual([]);
    origins.rejectOtherProtocols();

    if (managed === undefined) {
      const { proxy, balancer } = await subject.startManaged(net(1), ready, neighbour);
      managed = { proxy, balancer: await InProcessBalancer.open(balancer) };
    }
    const { proxy, balancer } = managed;
    if (reload) await proxy.reload();
    await publishMembers(balancer, servers, members);
    await expect.poll(() => proxy.readSettings(), { message: title }).toEqual(expectedSettings);
    const actual = await sampleTraffic(subject, proxy, index);
    expect(actual.errors, title).toEqual([]);
    expect(actual.behaviour, title).toEqual(expected.behaviour);
    expectSimilarShares(subject.distribution, actual.shares, expected.shares, title);

    pinned ??= actual.replies.find(({ origin, cookie }) => origin === "web2" && cookie);
    if (pinned === undefined) continue;
    for (const client of [1, 2, 3]) {
      const { origin } = await sendRequest(subject.protocol, proxy.ip, client, pinned.cookie);
      expect(origin, `the server of a client with a cookie ${title}`).toBe("web2");
    }
  }
}

/** Publishes the members and waits until the balancer reports that the proxy serves them. */
async function publishMembers(
  balancer: InProcessBalancer,
  servers: readonly Server[],
  states: Record<string, MemberState>,
): Promise<void> {
  const members = servers.flatMap(({ name, ip, weight }) => {
    if (states[name] === undefined) return [];
    const tags = {
      ...(weight !== 1 && { weight: String(100 * weight) }),
      ...(states[name] === "draining" && { state: "draining" }),
    };
    const status = states[name] === "failed" ? "failed" : "alive";
    return [{ name, ip, port: originPort, tags, status } as const];
  });
  balancer.setMembers(members);
  const expected = Object.keys(states).filter((name) => states[name] === "ready");
  const isServed = (): boolean => {
    const { applied, version, lingering, ok, pools } = balancer.status;
    const ready = pools[0]?.servers.filter(({ desired }) => desired?.admission === "ready") ?? [];
    const isDesired = ready.map(({ node }) => node).join() === expected.join();
    return ok && isDesired && applied === version && lingering === 0;
  };
  await eventually(`the proxy serves ${expected}`, isServed, { last: () => balancer.status });
}

/**
 * Each step uses new clients, because a stick table keeps the earlier ones away from a server that
 * has joined since.
 */
async function sampleTraffic(subject: Subject, { ip }: Proxy, step: number) {
  const { protocol, distribution, hasAffinity } = subject;
  const replies: Reply[] = [];
  const { requests, concurrency } = sampling[distribution];
  const firstClient = step * requests;
  while (replies.length < requests) {
    const next = firstClient + replies.length;
    const clients = Array.from({ length: concurrency }, (_, offset) => next + offset);
    replies.push(
      ...(await Promise.all(clients.map((client) => sendRequest(protocol, ip, client)))),
    );
  }
  const shares: Record<string, number> = {};
  for (const { origin } of replies) shares[origin] = (shares[origin] ?? 0) + 1 / replies.length;
  let movedClients = 0;
  for (const [index, { origin, cookie }] of replies.slice(0, hasAffinity ? 10 : 0).entries()) {
    const reply = await sendRequest(protocol, ip, firstClient + index, cookie);
    if (reply.origin !== origin) movedClients += 1;
  }
  const fromMembers = replies.filter(({ origin }) => origin !== "neighbour");
  return {
    replies,
    shares,
    errors: Object.keys(shares).filter(
      (origin) => !/^(web\d|neighbour|HTTP.* 302 .*)$/.test(origin),
    ),
    behaviour: {
      movedClients,
      transports: [...new Set(fromMembers.map(({ transport }) => transport))].sort(),
      setsCookies: [...new Set(fromMembers.map(({ cookie }) => cookie !== undefined))].sort(),
    },
  };
}

function expectSimilarShares(
  distribution: Distribution,
  actual: Record<string, number>,
  expected: Record<string, number>,
  title: string,
): void {
  const message = `${title}: ${JSON.stringify({ actual, expected })}`;
  const used = (shares: Record<string, number>) =>
    Object.keys(shares)
      .map((name) => (distribution === "ordered" ? name.replace(/^web\d/, "a member") : name))
      .sort();
  expect(used(actual), message).toEqual(used(expected));
  const { tolerance } = sampling[distribution];
  if (tolerance === undefined) return;
  for (const [name, share] of Object.entries(expected)) {
    const difference = Math.abs((actual[name] ?? 0) - share);
    expect(difference, message).toBeLessThan(tolerance);
  }
}
