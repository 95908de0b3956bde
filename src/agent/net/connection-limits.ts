import { rpcLimits } from "../../rpc/host.js";

/** The maximum number of concurrent connections of each kind. */
export type ConnectionLimits = Readonly<typeof usual>;

const usual = {
  /** Inbound connections to the gossip port, including those that are closing. */
  gossip: 2_048,
  /** Outbound gossip connections. */
  dialled: 512,
  rpc: rpcLimits.connections,
  /** Connections per HTTP listen address. */
  http: 1_200,
};

/** File descriptors reserved for the agent's files, handlers and proxy connections. */
const ownDescriptors = 256;

/**
 * Returns the default connection limits, scaled down proportionally if the file descriptor limit
 * minus the reserve cannot cover them.
 */
export function connectionLimits(descriptors: number, httpAddresses: number): ConnectionLimits {
  const { dialled, gossip, http, rpc } = usual;
  const free = descriptors - Math.min(ownDescriptors, descriptors / 2);
  const share = Math.min(1, free / (gossip + dialled + rpc + http * httpAddresses));
  const of = (count: number): number => Math.max(1, Math.floor(count * share));
  return { gossip: of(gossip), dialled: of(dialled), rpc: of(rpc), http: of(http) };
}
