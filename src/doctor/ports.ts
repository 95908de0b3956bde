import { createSocket } from "node:dgram";
import { networkInterfaces } from "node:os";
import { formatHostPort } from "../base/address.js";
import {
  filterListenersByIp,
  findSocketOwner,
  readListeningSockets,
  tryListen,
} from "../system/listening-sockets.js";
import { FindingCollector, type FindingList } from "./finding.js";

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** The flag that sets each listening address. */
const addressFlags = { gossip: "-bind", RPC: "-rpc-addr" };

/** Checks that an agent that is not running yet could bind its ports. Port 0 always succeeds. */
export async function checkPortsAvailable(
  purpose: keyof typeof addressFlags,
  { host, port }: HostPort,
): Promise<FindingList> {
  if (port === 0) return [];
  const findings = new FindingCollector("ports", `${purpose} at ${formatHostPort(host, port)}`);
  const binding = { host, port, flag: addressFlags[purpose], findings };
  const tcp = await tryListen({ host, port });
  if (tcp !== undefined) await reportListenError(binding, "TCP", tcp);
  if (purpose === "RPC") return findings.okIfNoProblems("TCP is free");
  const udp = tcp === "EADDRNOTAVAIL" ? undefined : await tryBindUdp(host, port);
  if (udp !== undefined) await reportListenError(binding, "UDP", udp);
  return findings.okIfNoProblems("TCP and UDP are free");
}

async function reportListenError(
  { findings, flag, host, port }: HostPort & { flag: string; findings: FindingCollector },
  protocol: "TCP" | "UDP",
  code: string,
): Promise<FindingList> {
  switch (code) {
    case "EADDRINUSE": {
      const holder = protocol === "TCP" ? await describePortOwner(host, port) : undefined;
      return findings.fail(`${protocol} port ${port} is taken${holder ? ` by ${holder}` : ""}`, {
        cause: "two programs cannot listen at one address and port",
        remedy: [
          holder === undefined
            ? `see who has it: ss -l${protocol === "TCP" ? "t" : "u"}np 'sport = :${port}'`
            : `stop ${holder}, if it is an old agent`,
          `or give this one another port: ${flag} ${formatHostPort(host, port + 1)}`,
        ],
      });
    }
    case "EADDRNOTAVAIL":
      return findings.fail(`${host} is no address of this machine`, {
        cause: `it has: ${listLocalIps().join(", ")}`,
        remedy: `${flag} with one of those; what others are to be told, behind address translation, is -advertise`,
      });
    case "EACCES":
      return findings.fail(`this user may not use ${protocol} port ${port}`, {
        cause: "ports below 1024 are for root",
        remedy: `${flag} ${formatHostPort(host, port + 7_000)}, or: setcap cap_net_bind_service=+ep $(readlink -f $(command -v node))`,
      });
    default:
      return findings.fail(`${protocol} port ${port} cannot be used: ${code}`);
  }
}

async function describePortOwner(host: string, port: number): Promise<string | undefined> {
  const listeners = (await readListeningSockets()) ?? [];
  const candidates =
    host === "0.0.0.0" || host === "::" ? listeners : filterListenersByIp(listeners, host);
  const socket = candidates.find((candidate) => candidate.port === port);
  const owner = socket === undefined ? undefined : await findSocketOwner(socket);
  return owner === undefined ? undefined : `${owner.name}, process ${owner.pid}`;
}

export function listLocalIps(): readonly string[] {
  const interfaces = Object.values(networkInterfaces());
  return interfaces.flatMap((addresses = []) => addresses.map(({ address }) => address));
}

function tryBindUdp(host: string, port: number): Promise<string | undefined> {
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
