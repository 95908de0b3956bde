import type { SrvRecord } from "node:dns";
import { lookup, Resolver } from "node:dns/promises";
import type { LookupFunction } from "node:net";
import { formatIp, parseIp } from "../../base/address.js";
import { OperatorError, reasonOf } from "../../base/errors.js";
import { type Bytes, longestTimer, type Millis } from "../../base/units.js";
import { systemCode } from "../disk/system-errors.js";
import { type FoundHost, isNode, LookupProcess } from "./lookup-process.js";

/** Name servers that are silent for longer may be so for very long. */
const answerTime: Millis = 300;

const apart = new LookupProcess();

/**
 * Every address of a host name, in the order of the system's resolver, which also reads
 * `/etc/hosts` and asks again over TCP when a list is long. Throws {@link OperatorError}.
 *
 * It does not keep the process from ending; see {@link holdFor}.
 */
export async function lookupHost(host: string): Promise<readonly Bytes[]> {
  const isHere = !isNode(process.execPath) || (await isAnswered(host));
  const { addresses, code } = await (isHere ? lookUp(host) : apart.lookUp(host));
  if (code !== undefined) throw new OperatorError(`lookup ${host}: ${lookupReason(code)}`);
  const ips = addresses.flatMap(({ address }) => parseIp(address) ?? []);
  if (ips.length === 0) throw new OperatorError(`lookup ${host}: no such host`);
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
