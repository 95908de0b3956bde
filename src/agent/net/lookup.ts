import { type ChildProcess, spawn } from "node:child_process";
import type { SrvRecord } from "node:dns";
import { lookup, Resolver } from "node:dns/promises";
import type { LookupFunction } from "node:net";
import { basename } from "node:path";
import { formatIp, parseIp } from "../../base/address.js";
import { deferred } from "../../base/deferred.js";
import { OperatorError, reasonOf } from "../../base/errors.js";
import { systemCode } from "../../base/system-texts.js";
import { type Bytes, longestTimer, type Millis } from "../../base/units.js";

/** Name servers that are silent for longer may be so for very long. */
const answerTime: Millis = 300;

/**
 * Every address of a host name, in the order of the system's resolver, which also reads
 * `/etc/hosts` and asks again over TCP when a list is long. Throws {@link OperatorError}.
 *
 * It does not keep the process from ending; see {@link holdFor}.
 */
export async function lookupHost(host: string): Promise<readonly Bytes[]> {
  const isHere = !isNode(process.execPath) || (await isAnswered(host));
  const { addresses, code } = await (isHere ? lookUp(host) : apart.lookUp(host));
  if (code !== undefined)
    throw new OperatorError(`lookup ${host}: ${lookupReason(code)}`, {
      code: "GOSSIPD_ERR_HOST_NOT_FOUND",
    });
  const ips = addresses.flatMap(({ address }) => parseIp(address) ?? []);
  if (ips.length === 0)
    throw new OperatorError(`lookup ${host}: no such host`, { code: "GOSSIPD_ERR_HOST_NOT_FOUND" });
  return ips;
}

/** One address of a host name: IPv4 if there is one, as Go chooses. */
export async function lookupOne(host: string): Promise<Bytes> {
  const ips = await lookupHost(host);
  return ips.find((ip) => ip.length === 4) ?? (ips[0] as Bytes);
}

/** How long name servers may take for SRV records, each of them, and how often they are asked. */
const serviceTime: Millis = 2_000;
const serviceTries = 2;

/** Hosts and ports of a service by its SRV records, the first priority first. Throws {@link OperatorError}. */
export async function lookupService(service: string): Promise<readonly SrvRecord[]> {
  const resolver = new Resolver({ timeout: serviceTime, tries: serviceTries });
  try {
    const records = await resolver.resolveSrv(service);
    return records.toSorted((one, other) => one.priority - other.priority);
  } catch (error) {
    const reason = lookupReason(systemCode(error) ?? reasonOf(error));
    throw new OperatorError(`lookup ${service}: ${reason}`, { cause: error });
  }
}

/** Resolves as `work`, until when the process goes on: before an agent listens nothing else may hold it. */
export async function holdFor<Result>(work: Promise<Result>): Promise<Result> {
  const hold = setInterval(() => {}, longestTimer);
  return await work.finally(() => clearInterval(hold));
}

/** Whether a name server says anything, be it that there is no such host. */
async function isAnswered(host: string): Promise<boolean> {
  const resolver = new Resolver({ timeout: answerTime, tries: 1 });
  const timer = setTimeout(() => resolver.cancel(), answerTime);
  try {
    await resolver.resolve4(host);
    return true;
  } catch (error) {
    const code = systemCode(error);
    return code !== "ECANCELLED" && code !== "ETIMEOUT";
  } finally {
    clearTimeout(timer);
  }
}

async function lookUp(host: string): Promise<FoundHost> {
  try {
    return { code: undefined, addresses: await lookup(host, { all: true, verbatim: true }) };
  } catch (error) {
    return { code: systemCode(error) ?? reasonOf(error), addresses: [] };
  }
}

function lookupReason(code: string): string {
  if (code === "ENOTFOUND" || code === "ENODATA") return "no such host";
  return code === "EAI_AGAIN" ? "temporary failure in name resolution" : code;
}

/** {@link lookupHost} as the sockets of TCP take it. */
export const socketLookup: LookupFunction = (host, { all }, done) => {
  lookupHost(host).then(
    (ips) => {
      const found = ips.map((ip) => ({ address: formatIp(ip), family: ip.length === 4 ? 4 : 6 }));
      const [{ address, family } = { address: "", family: 0 }] = found;
      if (all) done(null, found);
      else done(null, address, family);
    },
    (error: Error) => done(error, ""),
  );
};

interface FoundHost {
  /** Of the resolver's error; undefined if there is none. */
  readonly code: string | undefined;
  readonly addresses: readonly { readonly address: string }[];
}

/** What the process runs: it ends with the agent, whatever it waits for. */
const program = `const { lookup } = require("node:dns");
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
process.on("message", (host) =>
  lookup(host, { all: true, verbatim: true }, (error, addresses = []) =>
    process.send({ host, code: error?.code, addresses })));`;

/**
 * Whether `path` is Node.js, which runs what it is told to. A program that was made one file with Node.js, as
 * others make theirs with gossipd in it, would only start itself again.
 */
export function isNode(path: string): boolean {
  return /^node(js)?[-\d.]*$/.test(basename(path));
}

/**
 * Asks the system's resolver in a process of its own.
 *
 * It cannot be interrupted, and waits for silent name servers for up to a minute. In the agent's process it
 * would keep one of Node's few threads from others' files, and the agent from ending, for that long.
 */
export class LookupProcess {
  #process: ChildProcess | undefined;
  /** By host: all that ask for one meanwhile get the same answer. */
  readonly #waiting = new Map<string, ReturnType<typeof deferred<FoundHost>>>();

  async lookUp(host: string): Promise<FoundHost> {
    const known = this.#waiting.get(host);
    if (known !== undefined) return await known.promise;
    const answer = deferred<FoundHost>();
    this.#waiting.set(host, answer);
    this.#process ??= this.#start();
    // One that could not be started, for want of file descriptors, has no channel, and ends at once.
    if (this.#process.connected) this.#process.send(host, () => {});
    return await answer.promise;
  }

  #start(): ChildProcess {
    const child = spawn(process.execPath, ["-e", program], {
      // They may name modules that belong to the whole program.
      env: { ...process.env, NODE_OPTIONS: "" },
      stdio: ["ignore", "ignore", "ignore", "ipc"],
    });
    const end = (): void => {
      if (this.#process !== child) return;
      this.#process = undefined;
      for (const host of this.#waiting.keys()) {
        this.#settle(host, { code: "EAI_AGAIN", addresses: [] });
      }
    };
    child.on("error", end);
    child.on("exit", end);
    child.on("message", ({ host, ...found }: FoundHost & { readonly host: string }) => {
      this.#settle(host, found);
      if (this.#waiting.size > 0) return;
      this.#process = undefined;
      child.disconnect();
    });
    // Neither it nor its answer is a reason to live on.
    child.unref();
    child.channel?.unref();
    return child;
  }

  #settle(host: string, found: FoundHost): void {
    this.#waiting.get(host)?.resolve(found);
    this.#waiting.delete(host);
  }
}

const apart = new LookupProcess();
