import { lookup } from "node:dns/promises";
import { connect } from "node:net";
import { networkInterfaces } from "node:os";
import { canonicalIp, formatHostPort } from "../base/address.js";
import type { PortState } from "../observe/reach.js";
import {
  type ListeningSocket,
  listenersAt,
  type Owner,
  ownerOf,
  readListeners,
} from "../system/listeners.js";
import type { Applications } from "./applications.js";
import { Findings, type Found, operand } from "./finding.js";

/** A server of a balancer, as its configuration has it. */
export interface ServerPlace {
  /** What it is called there. */
  readonly name: string;
  /** Of the file: `/etc/haproxy/haproxy.cfg, line 12`; empty if it has no line of its own. */
  readonly where: string;
  readonly host: string;
  readonly port: number;
}

/** The member that a server belongs to. */
interface ServerOwner {
  readonly name: string;
  readonly status: string;
  /** Its tag `port`, if it has one. */
  readonly portTag: string | undefined;
  readonly gossipPort: number;
}

export interface ServerDeps {
  ownerAt(ip: string): ServerOwner | undefined;
  /** What the member says of a port of its own machine; undefined: it does not say. */
  askPort(node: string, port: number): Promise<PortState | undefined>;
  readonly applications: Applications;
  /** Ports of this machine that are no service behind a balancer: of agents and of the balancers. */
  readonly ownPorts: ReadonlySet<number>;
}

export interface Examined {
  readonly server: ServerPlace;
  readonly dialled: DialResult;
  /** The first fault is why it does not answer. */
  readonly findings: Found;
}

const dialTimeout = 2_000;

/** At most so many are connected to at once, */
const atOnce = 32;

/** ... and looked at in all: of more of them these will do. */
const mostServers = 256;

/** `closed`: the connection stood and was cut at once, without a word. */
type DialResult = "answers" | "refused" | "silent" | "unreachable" | "closed" | "unknown host";

/** So long a connection stays open to see whether it is cut; services that speak first or wait are well. */
const lookLonger = 60;

/** Connects to each server, and says why those that do not answer do not. */
export async function examineServers(
  servers: readonly ServerPlace[],
  deps: ServerDeps,
): Promise<readonly Examined[]> {
  const examined: Examined[] = [];
  const listeners = await readListeners();
  const known = new Set(servers.map(({ port }) => port));
  const looked = servers.slice(0, mostServers);
  for (let at = 0; at < looked.length; at += atOnce) {
    const some = looked.slice(at, at + atOnce);
    const looks = some.map((server) => new Look(server, { deps, listeners, known }).examine());
    examined.push(...(await Promise.all(looks)));
  }
  return examined;
}

/** What is the same for all servers. */
interface Around {
  readonly deps: ServerDeps;
  readonly listeners: readonly ListeningSocket[] | undefined;
  /** Ports that servers are meant to have. */
  readonly known: ReadonlySet<number>;
}

/** A look at one server. */
class Look {
  readonly #server: ServerPlace;
  readonly #around: Around;
  readonly #findings: Findings;
  #owner: ServerOwner | undefined;

  constructor(server: ServerPlace, around: Around) {
    const { host, name, port } = server;
    this.#server = server;
    this.#around = around;
    this.#findings = new Findings("backend", `server ${name} at ${formatHostPort(host, port)}`);
  }

  async examine(): Promise<Examined> {
    const dialled = await this.#dial();
    return { server: this.#server, dialled, findings: this.#findings.all };
  }

  async #dial(): Promise<DialResult> {
    const { host, port, where } = this.#server;
    const findings = this.#findings;
    const ip = await addressOf(host);
    if (ip === undefined) {
      const line = where === "" ? "" : ` in ${where}`;
      findings.fail(`the name ${host} is not known`, {
        cause: "HAProxy looks names up when it starts, and refuses to start without",
        remedy: `write the address${line}; gossipd members shows it`,
      });
      return "unknown host";
    }
    const owner = this.#around.deps.ownerAt(ip);
    this.#owner = owner;
    const dialled = port === 0 ? "refused" : await dial(ip, port, dialTimeout);
    const who = owner === undefined ? "" : `, which is member ${owner.name} (${owner.status})`;
    switch (dialled) {
      case "answers":
        findings.ok("accepts connections");
        break;
      case "refused":
        await this.#explainRefusal(ip);
        break;
      case "closed":
        findings.warn("accepts connections and cuts them at once", {
          cause: "the service may speak another protocol there (TLS?), or want something first",
        });
        break;
      case "silent":
        findings.fail("does not answer: packets to it get lost", {
          cause: `a firewall drops them, the address is another machine's, or the machine is gone${who}`,
          remedy: [
            ...(owner?.status === "failed"
              ? [`start ${owner.name} again, or: gossipd force-leave ${operand(owner.name)}`]
              : []),
            `let TCP port ${port} through on ${owner?.name ?? host}; check: nc -vz ${operand(host)} ${port}`,
          ],
        });
        break;
      case "unreachable":
      case "unknown host":
        findings.fail("there is no way to it from here", {
          cause: `no route to its network, or a firewall refuses${who}`,
          remedy: `ip route get ${ip}`,
        });
    }
    return dialled;
  }

  async #explainRefusal(ip: string): Promise<void> {
    const { port } = this.#server;
    const { deps, known, listeners } = this.#around;
    const owner = this.#owner;
    if (owner?.status === "alive" && ((await deps.applications.count(owner.name)) ?? 0) > 0) {
      const cause = `the application of ${owner.name} is at fault, which is told by its agent`;
      this.#findings.fail(this.#refused, { cause });
      this.#findings.all.push(...(await deps.applications.tell(owner.name)));
      return;
    }
    if (isLocal(ip) && listeners !== undefined) {
      const here = listenersAt(listeners, ip);
      const narrow = listeners.find((one) => one.port === port && !here.includes(one));
      if (narrow !== undefined) {
        const found = `connection refused: the service listens on port ${port} of ${narrow.ip} alone`;
        const remedy = `have it listen on ${ip} or 0.0.0.0, or give ${narrow.ip} as its address`;
        this.#findings.fail(found, { remedy });
        return;
      }
      const open = await this.#otherServices(here, ip);
      // Of those that listen everywhere only one whose program is known may be meant: there are others too.
      const [only, ...more] = open.filter((one) => one.isExact || one.owner !== undefined);
      this.#explain(open.map(described), more.length === 0 ? only?.port : undefined);
      return;
    }
    const state = owner?.status === "alive" ? await deps.askPort(owner.name, port) : undefined;
    if (state?.listens === "loopback") {
      const found = `connection refused: on ${owner?.name} the service listens on port ${port} of 127.0.0.1 alone`;
      const remedy = `on ${owner?.name} have it listen on 0.0.0.0 or ${ip}`;
      this.#findings.fail(found, { remedy });
    } else if (state?.listens === "yes") {
      const found = `connection refused, though ${owner?.name} says that something listens on port ${port}`;
      this.#findings.fail(found, {
        cause: "a firewall refuses, or the address leads to another machine",
        remedy: `let TCP port ${port} through on ${owner?.name}: iptables -S, nft list ruleset`,
      });
    } else {
      const others = (state?.others ?? []).filter(
        (one) => !known.has(one) && one !== owner?.gossipPort && one !== 7_373,
      );
      this.#explain(others.map(String), others.length === 1 ? others[0] : undefined);
    }
  }

  get #refused(): string {
    return `connection refused: nothing listens on port ${this.#server.port} there`;
  }

  /** `only`: the one port at which something else listens: it may be the service. */
  #explain(open: readonly string[], only: number | undefined): void {
    const { port, where } = this.#server;
    const owner = this.#owner;
    const on = owner === undefined ? "there" : `on ${owner.name}`;
    const start = [
      `start the service ${on}, and look at what it says when it ends at once`,
      `to find a missing program, file or folder, ${on}: gossipd doctor -service 'THE COMMAND LINE THAT STARTS IT'`,
    ];
    if (only === undefined) {
      const cause =
        owner !== undefined && owner.status !== "alive"
          ? `member ${owner.name} is ${owner.status}: its agent does not run either`
          : open.length === 0
            ? "the service is not running, or ended when it was started"
            : `the service is not running, or on another port; open ${on}: ${open.join(", ")}`;
      this.#findings.fail(this.#refused, { cause, remedy: start });
      return;
    }
    const isTag = owner?.portTag === String(port) || where === "";
    const change = isTag
      ? `${on}: gossipd tags -set port=${only}`
      : `change ${where}: port ${only} in place of ${port}`;
    const shown = open.find((one) => one.startsWith(String(only))) ?? only;
    this.#findings.fail(this.#refused, {
      cause: `the port may be wrong: ${shown} is open ${on}, and ${port} is not`,
      remedy: [`if that is the service, ${change}`, `else ${start[0]}`, ...start.slice(1)],
    });
  }

  /** What else listens at an address of this machine and may be the service. */
  async #otherServices(here: readonly ListeningSocket[], ip: string): Promise<readonly OpenPort[]> {
    const { deps, known } = this.#around;
    const specific = here.filter(
      ({ port }) =>
        !known.has(port) && !deps.ownPorts.has(port) && port !== this.#owner?.gossipPort,
    );
    const exact = specific.filter((one) => one.ip === ip);
    const ports = new Map((exact.length > 0 ? exact : specific).map((one) => [one.port, one]));
    const some = [...ports.values()].sort((one, other) => one.port - other.port).slice(0, 8);
    const owned = some.map(async (one) => {
      return { port: one.port, isExact: one.ip === ip, owner: await ownerOf(one) };
    });
    const all = await Promise.all(owned);
    return all.filter(({ owner }) => !/^(haproxy|nginx|sshd|systemd)/.test(owner?.name ?? ""));
  }
}

interface OpenPort {
  readonly port: number;
  /** It listens at this address alone. */
  readonly isExact: boolean;
  readonly owner: Owner | undefined;
}

function described({ owner, port }: OpenPort): string {
  return owner === undefined ? String(port) : `${port} (${owner.name}, process ${owner.pid})`;
}

/** What a connection to a service comes to; no byte is sent. */
function dial(host: string, port: number, timeout: number): Promise<DialResult> {
  return new Promise((resolve) => {
    let stands = false;
    const socket = connect({ host, port });
    const end = (dialled: DialResult): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(dialled);
    };
    const timer = setTimeout(() => end("silent"), timeout);
    socket.once("connect", () => {
      stands = true;
      setTimeout(() => end("answers"), lookLonger);
    });
    socket.once("data", () => end("answers"));
    socket.once("end", () => end("closed"));
    socket.once("error", (error: NodeJS.ErrnoException) => end(stands ? "closed" : byCode(error)));
  });
}

function byCode({ code }: NodeJS.ErrnoException): DialResult {
  switch (code) {
    case "ECONNREFUSED":
      return "refused";
    case "ENOTFOUND":
    case "EAI_AGAIN":
      return "unknown host";
    case "EHOSTUNREACH":
    case "ENETUNREACH":
    case "EACCES":
    case "EPERM":
      return "unreachable";
    default:
      return "silent";
  }
}

/** Of a host name, or of an address in any form; undefined if no name server knows it. */
async function addressOf(host: string): Promise<string | undefined> {
  const ip = canonicalIp(host);
  if (ip !== undefined) return ip;
  const found = await lookup(host).catch(() => undefined);
  return found?.address;
}

/** Whether an address is one of this machine. */
function isLocal(ip: string): boolean {
  if (/^127\./.test(ip) || ip === "::1") return true;
  return Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .some(({ address }) => address.replace(/%.*$/, "") === ip);
}
