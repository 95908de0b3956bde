import { createSocket } from "node:dgram";
import { networkInterfaces } from "node:os";
import { formatHostPort } from "../base/address.js";
import {
  filterListenersByIp,
  findSocketOwner,
  readListeningSockets,
  tryListen,
} from "../system/listeners.js";
import { Findings, type Found } from "./finding.js";

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** The flag that sets each listening address. */
const flags = { gossip: "-bind", RPC: "-rpc-addr" };

/** Checks that an agent that is not running yet could bind its ports. Port 0 always succeeds. */
export async function examinePorts(
  what: keyof typeof flags,
  { host, port }: HostPort,
): Promise<Found> {
  if (port === 0) return [];
  const findings = new Findings("ports", `${what} at ${formatHostPort(host, port)}`);
  const wanted = { host, port, flag: flags[what], findings };
  const tcp = await tryListen({ host, port });
  if (tcp !== undefined) await explainListenFault(wanted, "TCP", tcp);
  if (what === "RPC") return findings.orOk("TCP is free");
  const udp = tcp === "EADDRNOTAVAIL" ? undefined : await tryBindingUdp(host, port);
  if (udp !== undefined) await explainListenFault(wanted, "UDP", udp);
  return findings.orOk("TCP and UDP are free");
}

async function explainListenFault(
  { findings, flag, host, port }: HostPort & { flag: string; findings: Findings },
  way: "TCP" | "UDP",
  code: string,
): Promise<Found> {
  switch (code) {
    case "EADDRINUSE": {
      const holder = way === "TCP" ? await holderOf(host, port) : undefined;
      return findings.fail(`${way} port ${port} is taken${holder ? ` by ${holder}` : ""}`, {
        cause: "two programs cannot listen at one address and port",
        remedy: [
          holder === undefined
            ? `see who has it: ss -l${way === "TCP" ? "t" : "u"}np 'sport = :${port}'`
            : `stop ${holder}, if it is an old agent`,
          `or give this one another port: ${flag} ${formatHostPort(host, port + 1)}`,
        ],
      });
    }
    case "EADDRNOTAVAIL":
      return findings.fail(`${host} is no address of this machine`, {
        cause: `it has: ${machineIps().join(", ")}`,
        remedy: `${flag} with one of those; what others are to be told, behind address translation, is -advertise`,
      });
    case "EACCES":
      return findings.fail(`this user may not use ${way} port ${port}`, {
        cause: "ports below 1024 are for root",
        remedy: `${flag} ${formatHostPort(host, port + 7_000)}, or: setcap cap_net_bind_service=+ep $(readlink -f $(command -v node))`,
      });
    default:
      return findings.fail(`${way} port ${port} cannot be used: ${code}`);
  }
}

async function holderOf(host: string, port: number): Promise<string | undefined> {
  const listeners = (await readListeningSockets()) ?? [];
  const all =
    host === "0.0.0.0" || host === "::" ? listeners : filterListenersByIp(listeners, host);
  const found = all.find((one) => one.port === port);
  const owner = found === undefined ? undefined : await findSocketOwner(found);
  return owner === undefined ? undefined : `${owner.name}, process ${owner.pid}`;
}

export function machineIps(): readonly string[] {
  const interfaces = Object.values(networkInterfaces());
  return interfaces.flatMap((addresses = []) => addresses.map(({ address }) => address));
}

function tryBindingUdp(host: string, port: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket(host.includes(":") ? "udp6" : "udp4");
    socket.once("error", ({ code }: NodeJS.ErrnoException) => {
      socket.close();
      resolve(code ?? "unknown");
    });
    socket.bind({ address: host, port, exclusive: true }, () =>
      socket.close(() => resolve(undefined)),
    );
  });
}
