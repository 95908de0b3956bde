import { lookup } from "node:dns/promises";
import { connect } from "node:net";
import { canonicalIp, formatHostPort, formatIp } from "../base/address.js";
import type { Member } from "../base/member.js";
import { classifySocketError } from "../observe/reachability.js";
import {
  filterListenersByIp,
  findSocketOwner,
  type ListeningSocket,
  readListeningSockets,
} from "../system/listening-sockets.js";
import { raceTimeout } from "../system/timers.js";
import { FindingCollector, type FindingList, quoteOperand } from "./finding.js";
import type { ApplicationProblemCache, PeerClient } from "./peer-client.js";
import { listLocalIps } from "./ports.js";

/** A server entry in a proxy's config file. */
export interface ConfiguredServer {
  /** Name of the server in the config file. */
  readonly name: string;
  /** Location for messages, such as `line 12 of /etc/haproxy/haproxy.cfg`. */
  readonly location: string;
  readonly host: string;
  readonly port: number;
}

type ServerOwner = Pick<Member, "name" | "address" | "status" | "tags">;

export interface ServerDeps {
  /** Members that may own a server. Empty if there is no agent. */
  readonly members: readonly ServerOwner[];
  readonly peers: Pick<PeerClient, "queryPortState"> | undefined;
  readonly applications: ApplicationProblemCache;
  /** Local ports that belong to agents or balancers and therefore cannot be a backend service. */
  readonly reservedPorts: ReadonlySet<number>;
}

const dialTimeout = 2_000;

/** Maximum number of concurrent connection attempts. */
const maxConcurrentDials = 32;

/** Maximum number of servers to check. */
const maxCheckedServers = 256;

/**
 * `closed` means that the server accepted the connection and closed it immediately without sending
 * data.
 */
type DialResult = "answers" | "refused" | "silent" | "unreachable" | "closed";

/**
 * Time to hold a connection open to detect an immediate close. A service that sends data or waits
 * is healthy.
 */
const closeDetectionDelay = 60;

/**
 * Connects to the first {@link maxCheckedServers} servers and returns their findings in order. The
 * first finding of each server gives its overall result.
 */
export async function checkServers(
  servers: readonly ConfiguredServer[],
  deps: ServerDeps,
): Promise<readonly FindingList[]> {
  const results: FindingList[] = [];
  const listeners = await readListeningSockets();
  const shared = { ...deps, listeners, configuredPorts: new Set(servers.map(({ port }) => port)) };
  const selected = servers.slice(0, maxCheckedServers);
  for (let start = 0; start < selected.length; start += maxConcurrentDials) {
    const batch = selected.slice(start, start + maxConcurrentDials);
    results.push(...(await Promise.all(batch.map((server) => checkServer(server, shared)))));
  }
  return results;
}

/** State shared by all server checks. */
interface SharedServerContext extends ServerDeps {
  readonly listeners: readonly ListeningSocket[] | undefined;
  /** Ports of all configured servers. */
  readonly configuredPorts: ReadonlySet<number>;
}

/** A server with its resolved address, and the collector for its findings. */
interface ServerCheckContext extends SharedServerContext, ConfiguredServer {
  readonly ip: string;
  readonly owner: ServerOwner | undefined;
  readonly findings: FindingCollector;
}

async function checkServer(
  server: ConfiguredServer,
  shared: SharedServerContext,
): Promise<FindingList> {
  const { host, name, port, location } = server;
  const findings = new FindingCollector(
    "backend",
    `server ${name} at ${formatHostPort(host, port)}`,
  );
  const ip = canonicalIp(host) ?? (await lookup(host).catch(() => undefined))?.address;
  if (ip === undefined) {
    return findings.fail(`the name ${host} is not known`, {
      cause: "HAProxy looks names up when it starts, and refuses to start without",
      remedy: `write the address in ${location}; gossipd members shows it`,
    });
  }
  const dialResult = port === 0 ? "refused" : await dial(ip, port);
  const context = { ...shared, ...server, ip, owner: findMemberAt(ip, shared), findings };
  return reportDialResult(dialResult, context);
}

/** Returns the member at `ip`, preferring an alive one. */
function findMemberAt(ip: string, { members }: ServerDeps): ServerOwner | undefined {
  const matches = members.filter(({ address }) => formatIp(address.ip) === ip);
  const [member = matches[0], second] = matches.filter(({ status }) => status === "alive");
  // If several alive members share the address, the owner is ambiguous.
  return second === undefined ? member : undefined;
}

async function reportDialResult(
  dialResult: DialResult,
  context: ServerCheckContext,
): Promise<FindingList> {
  const { findings, host, ip, owner, port } = context;
  const ownerNote = owner === undefined ? "" : `, which is member ${owner.name} (${owner.status})`;
  switch (dialResult) {
    case "answers":
      return findings.ok("accepts connections");
    case "refused":
      return reportRefused(context);
    case "closed":
      return findings.warn("accepts connections and cuts them at once", {
        cause: "the service may speak another protocol there (TLS?), or want something first",
      });
    case "silent":
      return findings.fail("does not answer: packets to it get lost", {
        cause: `a firewall drops them, the address is another machine's, or the machine is gone${ownerNote}`,
        remedy: [
          ...(owner?.status === "failed"
            ? [`start ${owner.name} again, or: gossipd force-leave ${quoteOperand(owner.name)}`]
            : []),
          `let TCP port ${port} through on ${owner?.name ?? host}; check: nc -vz ${quoteOperand(host)} ${port}`,
        ],
      });
    case "unreachable":
      return findings.fail("there is no way to it from here", {
        cause: `no route to its network, or a firewall refuses${ownerNote}`,
        remedy: `ip route get ${ip}`,
      });
  }
}

async function reportRefused(context: ServerCheckContext): Promise<FindingList> {
  const { applications, findings, ip, configuredPorts, listeners, owner, port } = context;
  const node = owner?.status === "alive" ? owner.name : undefined;
  if (node !== undefined && (await applications.getProblems(node)).length > 0) {
    const cause = `the application of ${node} is at fault, which is told by its agent`;
    findings.fail(formatNotListening(port), { cause });
    return findings.addAll(await applications.reportOnce(node));
  }
  if (isLocalIp(ip) && listeners !== undefined) return reportLocalRefused(context, listeners);
  const state = node === undefined ? undefined : await context.peers?.queryPortState(node, port);
  if (state?.listens === "loopback") {
    const summary = `connection refused: on ${node} the service listens on port ${port} of 127.0.0.1 alone`;
    return findings.fail(summary, { remedy: `on ${node} have it listen on 0.0.0.0 or ${ip}` });
  }
  if (state?.listens === "yes") {
    const summary = `connection refused, though ${node} says that something listens on port ${port}`;
    return findings.fail(summary, {
      cause: "a firewall refuses, or the address leads to another machine",
      remedy: `let TCP port ${port} through on ${node}: iptables -S, nft list ruleset`,
    });
  }
  const otherPorts = (state?.others ?? []).filter(
    (candidate) =>
      !configuredPorts.has(candidate) && candidate !== owner?.address.port && candidate !== 7_373,
  );
  return reportClosedPort(context, otherPorts.map(String), otherPorts);
}

/** For a local address, uses /proc to find other listening ports that may be the service. */
async function reportLocalRefused(
  context: ServerCheckContext,
  listeners: readonly ListeningSocket[],
): Promise<FindingList> {
  const { findings, ip, configuredPorts, reservedPorts } = context;
  const atAddress = filterListenersByIp(listeners, ip);
  const misbound = listeners.find(
    (socket) => socket.port === context.port && !atAddress.includes(socket),
  );
  if (misbound !== undefined) {
    const summary = `connection refused: the service listens on port ${context.port} of ${misbound.ip} alone`;
    const remedy = `have it listen on ${ip} or 0.0.0.0, or give ${misbound.ip} as its address`;
    return findings.fail(summary, { remedy });
  }
  const candidates = atAddress.filter(
    ({ port }) =>
      !configuredPorts.has(port) &&
      !reservedPorts.has(port) &&
      port !== context.owner?.address.port,
  );
  const exact = candidates.filter((socket) => socket.ip === ip);
  const ports = new Map(
    (exact.length > 0 ? exact : candidates).map((socket) => [socket.port, socket]),
  );
  const sample = [...ports.values()].sort((a, b) => a.port - b.port).slice(0, 8);
  const owned = await Promise.all(
    sample.map(async (socket) => ({ ...socket, owningProcess: await findSocketOwner(socket) })),
  );
  const open = owned.filter(
    ({ owningProcess }) => !/^(haproxy|nginx|sshd|systemd)/.test(owningProcess?.name ?? ""),
  );
  const shown = open.map(({ owningProcess, port }) =>
    owningProcess ? `${port} (${owningProcess.name}, process ${owningProcess.pid})` : String(port),
  );
  // Wildcard listeners are common, so suggest one only if its process is known.
  const likely = open
    .filter((socket) => socket.ip === ip || socket.owningProcess)
    .map(({ port }) => port);
  return reportClosedPort(context, shown, likely);
}

/**
 * `open` describes the host's other open ports. If `likely` has exactly one entry, that port is
 * suggested as the service.
 */
function reportClosedPort(
  context: ServerCheckContext,
  open: readonly string[],
  likely: readonly number[],
): FindingList {
  const { findings, owner, port, location } = context;
  const onHost = owner === undefined ? "there" : `on ${owner.name}`;
  const start = `start the service ${onHost}, and look at what it says when it ends at once`;
  const search = `to find a missing program, file or folder, ${onHost}: gossipd doctor -service 'THE COMMAND LINE THAT STARTS IT'`;
  if (likely.length === 1) {
    const likelyPort = String(likely[0]);
    const change =
      owner?.tags.get("port") === String(port)
        ? `${onHost}: gossipd tags -set port=${likelyPort}`
        : `change ${location}: port ${likelyPort} in place of ${port}`;
    const shown = open.find((description) => description.startsWith(likelyPort)) ?? likelyPort;
    return findings.fail(formatNotListening(port), {
      cause: `the port may be wrong: ${shown} is open ${onHost}, and ${port} is not`,
      remedy: [`if that is the service, ${change}`, `else ${start}`, search],
    });
  }
  let cause = "the service is not running, or ended when it was started";
  if (owner !== undefined && owner.status !== "alive") {
    cause = `member ${owner.name} is ${owner.status}: its agent does not run either`;
  } else if (open.length > 0) {
    cause = `the service is not running, or on another port; open ${onHost}: ${open.join(", ")}`;
  }
  return findings.fail(formatNotListening(port), { cause, remedy: [start, search] });
}

function formatNotListening(port: number): string {
  return `connection refused: nothing listens on port ${port} there`;
}

/** Opens a TCP connection without sending data and classifies the result. */
async function dial(host: string, port: number): Promise<DialResult> {
  const socket = connect({ host, port });
  const result = new Promise<DialResult>((resolve) => {
    let connected = false;
    socket.once("connect", () => {
      connected = true;
      setTimeout(() => resolve("answers"), closeDetectionDelay);
    });
    socket.once("data", () => resolve("answers"));
    socket.once("end", () => resolve("closed"));
    socket.once("error", (error) => resolve(connected ? "closed" : classifySocketError(error)));
  });
  return (await raceTimeout(dialTimeout, result).finally(() => socket.destroy())) ?? "silent";
}

function isLocalIp(ip: string): boolean {
  if (/^127\./.test(ip) || ip === "::1") return true;
  return listLocalIps().some((address) => address.replace(/%.*$/, "") === ip);
}
