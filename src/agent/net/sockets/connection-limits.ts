import { rpcLimits } from "../../../rpc/host.ts";

/** The maximum number of concurrent connections of each kind. */
export type ConnectionLimits = Readonly<typeof defaultLimits>;

const defaultLimits = {
  /** Inbound connections to the gossip port, including those that are closing. */
  gossip: 2_048,
  /** Outbound gossip connections. */
  dialled: 512,
  rpc: rpcLimits.connections,
  /** Connections per HTTP listen address. */
  http: 1_200,
};

/** File descriptors reserved for the agent's files, handlers and proxy connections. */
const reservedDescriptors = 256;

/**
 * Returns the default connection limits, scaled down proportionally if their total exceeds the
 * available file descriptors. `descriptors` is the process's limit, of which `reservedDescriptors`
 * (but at most half) are set aside.
 */
export function computeConnectionLimits(
  descriptors: number,
  httpAddresses: number,
): ConnectionLimits {
  const { dialled, gossip, http, rpc } = defaultLimits;
  const free = descriptors - Math.min(reservedDescriptors, descriptors / 2);
  const factor = Math.min(1, free / (gossip + dialled + rpc + http * httpAddresses));
  const scale = (count: number): number => Math.max(1, Math.floor(count * factor));
  return { gossip: scale(gossip), dialled: scale(dialled), rpc: scale(rpc), http: scale(http) };
}
