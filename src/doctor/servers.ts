import { lookup } from "node:dns/promises";
import { connect } from "node:net";
import { canonicalIp, formatHostPort, formatIp } from "../base/address.js";
import type { Member } from "../base/member.js";
import { classifySocketError } from "../observe/reach.js";
import {
  filterListenersByIp,
  findSocketOwner,
  type ListeningSocket,
  readListeningSockets,
} from "../system/listeners.js";
import { raceTimeout } from "../system/timers.js";
import { Findings, type Found, operand } from "./finding.js";
import type { Applications, Peers } from "./peers.js";
import { machineIps } from "./ports.js";

/** A server entry in a proxy's config file. */
export interface ServerPlace {
  /** Name of the server in the config file. */
  readonly name: string;
  /** Location for messages, such as `line 12 of /etc/haproxy/haproxy.cfg`. */
  readonly where: string;
  readonly host: string;
  readonly port: number;
}

type ServerOwner = Pick<Member, "name" | "address" | "status" | "tags">;

export interface ServerDeps {
  /** Members that may own a server. Empty if there is no agent. */
  readonly members: readonly ServerOwner[];
  readonly peers: Pick<Peers, "port"> | undefined;
  readonly applications: Applications;
  /** Local ports that belong to agents or balancers and therefore cannot be a backend service. */
  readonly ownPorts: ReadonlySet<number>;
}

const dialTimeout = 2_000;

/** Maximum number of concurrent connection attempts. */
const atOnce = 32;

/** Maximum number of servers to check. */
const mostServers = 256;

/**
 * `closed` means that the server accepted the connection and closed it immediately without sending
 * data.
 */
type DialResult = "answers" | "refused" | "silent" | "unreachable" | "closed";

/**
 * Time to hold a connection open to detect an immediate close. A service that sends data or waits
 * is healthy.
 */
const lookLonger = 60;

/**
 * Connects to the first {@link maxCheckedServers} servers and returns their findings in order. The
 * first finding of each server gives its overall result.
 */
export async function examineServers(
  servers: readonly ServerPlace[],
  deps: ServerDeps,
): Promise<readonly Found[]> {
  const examined: Found[] = [];
  const listeners = await readListeningSockets();
  const around = { ...deps, listeners, known: new Set(servers.map(({ port }) => port)) };
  const looked = servers.slice(0, mostServers);
  for (let at = 0; at < looked.length; at += atOnce) {
    const some = looked.slice(at, at + atOnce);
    examined.push(...(await Promise.all(some.map((server) => examineServer(server, around)))));
  }
  return examined;
}

/** State shared by all server checks. */
interface Around extends ServerDeps {
  readonly listeners: readonly ListeningSocket[] | undefined;
  /** Ports of all configured servers. */
  readonly known: ReadonlySet<number>;
}

/** A server with its resolved address, and the collector for its findings. */
interface ServerLook extends Around, ServerPlace {
  readonly ip: string;
  readonly owner: ServerOwner | undefined;
  readonly findings: Findings;
}

async function examineServer(server: ServerPlace, around: Around): Promise<Found> {
  const { host, name, port, where } = server;
  const findings = new Findings("backend", `server ${name} at ${formatHostPort(host, port)}`);
  const ip = canonicalIp(host) ?? (await lookup(host).catch(() => undefined))?.address;
  if (ip === undefined) {
    return findings.fail(`the name ${host} is not known`, {
      cause: "HAProxy looks names up when it starts, and refuses to start without",
      remedy: `write the address in ${where}; gossipd members shows it`,
    });
  }
  const dialled = port === 0 ? "refused" : await dial(ip, port);
  const look = { ...around, ...server, ip, owner: ownerAt(ip, around), findings };
  return explainDialResult(dialled, look);
}

/** Returns the member at `ip`, preferring an alive one. */
function ownerAt(ip: string, { members }: ServerDeps): ServerOwner | undefined {
  const found = members.filter(({ address }) => formatIp(address.ip) === ip);
  const [member = found[0], second] = found.filter(({ status }) => status === "alive");
  // If several alive members share the address, the owner is ambiguous.
  return second === undefined ? member : undefined;
}

async function explainDialResult(dialled: DialResult, look: ServerLook): Promise<Found> {
  const { findings, host, ip, owner, port } = look;
  const who = owner === undefined ? "" : `, which is member ${owner.name} (${owner.status})`;
  switch (dialled) {
    case "answers":
      return findings.ok("accepts connections");
    case "refused":
      return explainRefusal(look);
    case "closed":
      return findings.warn("accepts connections and cuts them at once", {
        cause: "the service may speak another protocol there (TLS?), or want something first",
      });
    case "silent":
      return findings.fail("does not answer: packets to it get lost", {
        cause: `a firewall drops them, the address is another machine's, or the machine is gone${who}`,
        remedy: [
          ...(owner?.status === "failed"
            ? [`start ${owner.name} again, or: gossipd force-leave ${operand(owner.name)}`]
            : []),
          `let TCP port ${port} through on ${owner?.name ?? host}; check: nc -vz ${operand(host)} ${port}`,
        ],
      });
    case "unreachable":
      return findings.fail("there is no way to it from here", {
        cause: `no route to its network, or a firewall refuses${who}`,
        remedy: `ip route get ${ip}`,
      });
  }
}

async function explainRefusal(look: ServerLook): Promise<Found> {
  const { applications, findings, ip, known, listeners, owner, port } = look;
  const node = owner?.status === "alive" ? owner.name : undefined;
  if (node !== undefined && (await applications.faultsOf(node)).length > 0) {
    const cause = `the application of ${node} is at fault, which is told by its agent`;
    findings.fail(nothingListens(port), { cause });
    return findings.include(await applications.tell(node));
  }
  if (isLocal(ip) && listeners !== undefined) return explainLocalRefusal(look, listeners);
  const state = node === undefined ? undefined : await look.peers?.port(node, port);
  if (state?.listens === "loopback") {
    const found = `connection refused: on ${node} the service listens on port ${port} of 127.0.0.1 alone`;
    return findings.fail(found, { remedy: `on ${node} have it listen on 0.0.0.0 or ${ip}` });
  }
  if (state?.listens === "yes") {
    const found = `connection refused, though ${node} says that something listens on port ${port}`;
    return findings.fail(found, {
      cause: "a firewall refuses, or the address leads to another machine",
      remedy: `let TCP port ${port} through on ${node}: iptables -S, nft list ruleset`,
    });
  }
  const others = (state?.others ?? []).filter(
    (one) => !known.has(one) && one !== owner?.address.port && one !== 7_373,
  );
  return explainClosedPort(look, others.map(String), others);
}

/** For a local address, uses /proc to find other listening ports that may be the service. */
async function explainLocalRefusal(
  look: ServerLook,
  all: readonly ListeningSocket[],
): Promise<Found> {
  const { findings, ip, known, ownPorts } = look;
  const here = filterListenersByIp(all, ip);
  const narrow = all.find((one) => one.port === look.port && !here.includes(one));
  if (narrow !== undefined) {
    const found = `connection refused: the service listens on port ${look.port} of ${narrow.ip} alone`;
    const remedy = `have it listen on ${ip} or 0.0.0.0, or give ${narrow.ip} as its address`;
    return findings.fail(found, { remedy });
  }
  const others = here.filter(
    ({ port }) => !known.has(port) && !ownPorts.has(port) && port !== look.owner?.address.port,
  );
  const exact = others.filter((one) => one.ip === ip);
  const ports = new Map((exact.length > 0 ? exact : others).map((one) => [one.port, one]));
  const some = [...ports.values()].sort((one, other) => one.port - other.port).slice(0, 8);
  const owned = await Promise.all(
    some.map(async (one) => ({ ...one, by: await findSocketOwner(one) })),
  );
  const open = owned.filter(({ by }) => !/^(haproxy|nginx|sshd|systemd)/.test(by?.name ?? ""));
  const shown = open.map(({ by, port }) =>
    by ? `${port} (${by.name}, process ${by.pid})` : String(port),
  );
  // Wildcard listeners are common, so suggest one only if its process is known.
  const likely = open.filter((one) => one.ip === ip || one.by).map(({ port }) => port);
  return explainClosedPort(look, shown, likely);
}

/**
 * `open` describes the host's other open ports. If `likely` has exactly one entry, that port is
 * suggested as the service.
 */
function explainClosedPort(
  look: ServerLook,
  open: readonly string[],
  likely: readonly number[],
): Found {
  const { findings, owner, port, where } = look;
  const on = owner === undefined ? "there" : `on ${owner.name}`;
  const start = `start the service ${on}, and look at what it says when it ends at once`;
  const search = `to find a missing program, file or folder, ${on}: gossipd doctor -service 'THE COMMAND LINE THAT STARTS IT'`;
  if (likely.length === 1) {
    const only = String(likely[0]);
    const change =
      owner?.tags.get("port") === String(port)
        ? `${on}: gossipd tags -set port=${only}`
        : `change ${where}: port ${only} in place of ${port}`;
    const shown = open.find((one) => one.startsWith(only)) ?? only;
    return findings.fail(nothingListens(port), {
      cause: `the port may be wrong: ${shown} is open ${on}, and ${port} is not`,
      remedy: [`if that is the service, ${change}`, `else ${start}`, search],
    });
  }
  let cause = "the service is not running, or ended when it was started";
  if (owner !== undefined && owner.status !== "alive") {
    cause = `member ${owner.name} is ${owner.status}: its agent does not run either`;
  } else if (open.length > 0) {
    cause = `the service is not running, or on another port; open ${on}: ${open.join(", ")}`;
  }
  return findings.fail(nothingListens(port), { cause, remedy: [start, search] });
}

function nothingListens(port: number): string {
  return `connection refused: nothing listens on port ${port} there`;
}

/** Opens a TCP connection without sending data and classifies the result. */
async function dial(host: string, port: number): Promise<DialResult> {
  const socket = connect({ host, port });
  const result = new Promise<DialResult>((resolve) => {
    let stands = false;
    socket.once("connect", () => {
      stands = true;
      setTimeout(() => resolve("answers"), lookLonger);
    });
    socket.once("data", () => resolve("answers"));
    socket.once("end", () => resolve("closed"));
    socket.once("error", (error) => resolve(stands ? "closed" : classifySocketError(error)));
  });
  return (await raceTimeout(dialTimeout, result).finally(() => socket.destroy())) ?? "silent";
}

function isLocal(ip: string): boolean {
  if (/^127\./.test(ip) || ip === "::1") return true;
  return machineIps().some((address) => address.replace(/%.*$/, "") === ip);
}
