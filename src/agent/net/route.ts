import { createSocket } from "node:dgram";
import { type Address, formatIp, parseIp, sameIp, unmapped } from "../../base/address.js";
import { type Bytes, type Instant, type Millis, seconds } from "../../base/units.js";
import { tryConnecting } from "../../system/listeners.js";
import { inTime } from "../../system/timers.js";
import { usualPort } from "./addresses.js";
import { ownAddresses } from "./interfaces.js";
import { isRouted } from "./ip-ranges.js";
import { resolveTargets } from "./join-targets.js";

/** How long names are looked up again that are not known yet, as those of containers that start with the agent's. */
const patience: Millis = seconds(3);

/** Between two lookups. */
const pause: Millis = 200;

/** How long a seed may take to accept a connection. */
const answerTime: Millis = seconds(1);

/** So many addresses of seeds are looked at. */
const maxTargets = 16;

/** What is asked of the network; tests have one of their own. */
export type RouteFinder = typeof systemRoutes;

/**
 * Of several addresses of this host the one that the seeds see: it belongs to the network in which they
 * are, and so the others reach the agent there. Undefined if there is nothing to choose, or nothing to go by.
 *
 * The system's routes tell, without a packet. Only if the ways to the seeds begin at different addresses it
 * counts which seed answers.
 */
export async function addressTowards(
  seeds: readonly string[],
  finder: RouteFinder = systemRoutes,
): Promise<Bytes | undefined> {
  const usable = finder.own().filter(isRouted);
  if (seeds.length === 0 || usable.length < 2) return undefined;
  return await sourceTowards(await lookUpPatiently(seeds, finder, hasTwoOfAKind(usable)), finder);
}

/** The address of this host at which the ways to `targets` begin; undefined if there is none. */
export async function sourceTowards(
  targets: readonly Address[],
  finder: RouteFinder,
): Promise<Bytes | undefined> {
  const routes = await Promise.all(
    targets.slice(0, maxTargets).map(async (to) => ({ to, source: await finder.sourceFor(to) })),
  );
  const ways = routes.flatMap(({ source, to }) =>
    source && isRouted(source) ? { source, to } : [],
  );
  const [first] = ways;
  if (first === undefined) return undefined;
  if (ways.every(({ source }) => sameIp(source, first.source))) return first.source;
  const asked = ways.map(({ source, to }) => ({ source, answer: finder.answers(to, answerTime) }));
  for (const { answer, source } of asked) if (await answer) return source;
  return first.source;
}

/** One of IPv4 and one of IPv6 usually belong to the same network: no start is delayed for their choice. */
function hasTwoOfAKind(ips: readonly Bytes[]): boolean {
  const ipv4s = ips.filter(isIpv4).length;
  return ipv4s > 1 || ips.length - ipv4s > 1;
}

function isIpv4(ip: Bytes): boolean {
  return unmapped(ip).length === 4;
}

/** IPv4 first, as an address is chosen without seeds. With `again` until a name is known. */
async function lookUpPatiently(
  seeds: readonly string[],
  { lookUp, now, wait }: RouteFinder,
  again: boolean,
): Promise<readonly Address[]> {
  const until = now() + patience;
  for (;;) {
    const found = await lookUp(seeds, until - now());
    if (found.length > 0 || !again || now() + pause >= until) {
      return [...found.filter(({ ip }) => isIpv4(ip)), ...found.filter(({ ip }) => !isIpv4(ip))];
    }
    await wait(pause);
  }
}

export const systemRoutes = {
  now: (): Instant => performance.now(),
  wait: (time: Millis): Promise<void> => new Promise((resolve) => setTimeout(resolve, time)),
  own: ownAddresses,
  /** The addresses behind the seeds as they are known now. */
  lookUp: async (seeds: readonly string[], time: Millis): Promise<readonly Address[]> => {
    const found = await inTime(time, resolveTargets(seeds, usualPort));
    return found?.targets ?? [];
  },
  /** This host's address on the way there; undefined if there is no way. */
  sourceFor: (to: Address): Promise<Bytes | undefined> =>
    new Promise((resolve) => {
      const socket = createSocket(isIpv4(to.ip) ? "udp4" : "udp6");
      const end = (source: Bytes | undefined): void => {
        socket.close();
        resolve(source);
      };
      socket.once("error", () => end(undefined));
      // This sends nothing: the system only looks up the way.
      socket.connect(to.port || usualPort, formatIp(to.ip), (error?: Error) => {
        end(error === undefined ? parseIp(socket.address().address) : undefined);
      });
    }),
  /** Whether a connection to that address is accepted. */
  answers: async ({ ip, port }: Address, time: Millis): Promise<boolean> =>
    (await tryConnecting({ host: formatIp(ip), port }, time)) === undefined,
};
