import { createSocket } from "node:dgram";
import { formatHostPort } from "../../base/cluster/address.ts";
import {
  filterListenersByIp,
  findSocketOwner,
  readListeningSockets,
  tryListen,
} from "../../system/network/listening-sockets.ts";
import { readInterfaces } from "../../system/network/network-interfaces.ts";
import { nodePath } from "../../system/subprocess/private-runtime.ts";
import { type Finding, FindingCollector, quotePath } from "../finding.ts";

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
): Promise<readonly Finding[]> {
  if (port === 0) return [];
  const findings = new FindingCollector(
    "ports",
    `${purpose} address ${formatHostPort(host, port)}`,
  );
  const binding = { host, port, flag: addressFlags[purpose], findings };
  const tcp = await tryListen({ host, port });
  if (tcp !== undefined) await reportListenError(binding, "TCP", tcp);
  if (purpose === "RPC") return findings.okIfNoProblems("the TCP port is available");
  const udp = tcp === "EADDRNOTAVAIL" ? undefined : await tryBindUdp(host, port);
  if (udp !== undefined) await reportListenError(binding, "UDP", udp);
  return findings.okIfNoProblems("the TCP and UDP ports are available");
}

async function reportListenError(
  { findings, flag, host, port }: HostPort & { flag: string; findings: FindingCollector },
  protocol: "TCP" | "UDP",
  code: string,
): Promise<readonly Finding[]> {
  switch (code) {
    case "EADDRINUSE": {
      const holder = protocol === "TCP" ? await describePortOwner(host, port) : undefined;
      return findings.fail(
        `${protocol} port ${port} is already in use${holder ? ` by ${holder}` : ""}`,
        {
          cause: "another process is bound to the same address and port",
          remedy: [
            holder === undefined
              ? `find the process: ss -l${protocol === "TCP" ? "t" : "u"}np 'sport = :${port}'`
              : `stop ${holder} if it is a previous instance of the agent`,
            `or use a different port: ${flag} ${formatHostPort(host, port + 1)}`,
          ],
        },
      );
    }
    case "EADDRNOTAVAIL":
      return findings.fail(`${host} is not an address of this host`, {
        cause: `this host's addresses are ${listLocalIps().join(", ")}`,
        remedy: `set ${flag} to a local address; behind NAT, set the public address with -advertise`,
      });
    case "EACCES":
      return findings.fail(`permission denied for ${protocol} port ${port}`, {
        cause: "ports below 1024 require root or CAP_NET_BIND_SERVICE",
        remedy:
          `use ${flag} ${formatHostPort(host, port + 7_000)}, or run: setcap cap_net_bind_service=+ep ` +
          quotePath(nodePath),
      });
    default:
      return findings.fail(`cannot bind ${protocol} port ${port}: ${code}`);
  }
}

async function describePortOwner(host: string, port: number): Promise<string | undefined> {
  const listeners = (await readListeningSockets()) ?? [];
  const candidates =
    host === "0.0.0.0" || host === "::" ? listeners : filterListenersByIp(listeners, host);
  const socket = candidates.find((candidate) => candidate.port === port);
  const owner = socket === undefined ? undefined : await findSocketOwner(socket);
  return owner === undefined ? undefined : `${owner.name} (PID ${owner.pid})`;
}

/** Throws `OperatorError` if the interfaces cannot be listed. */
export function listLocalIps(): readonly string[] {
  const interfaces = Object.values(readInterfaces());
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
