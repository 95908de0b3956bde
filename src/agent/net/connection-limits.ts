import { rpcLimits } from "../../rpc/host.js";

/** How many connections of each kind may be open at once. */
export type ConnectionLimits = Readonly<typeof usual>;

const usual = {
  /** Those of other members, or of strangers, to the gossip's port; those included that are about to close. */
  gossip: 2_048,
  /** The agent's own to other members. */
  dialled: 512,
  rpc: rpcLimits.connections,
  /** At each HTTP address. */
  http: 1_200,
};

/** File descriptors for the agent itself: its files, handlers, the proxies that it keeps in step. */
const ownDescriptors = 256;

/**
 * What the process may have open, less what the agent itself needs, is shared among the connections if it is
 * not enough for all.
 */
export function connectionLimits(descriptors: number, httpAddresses: number): ConnectionLimits {
  const { dialled, gossip, http, rpc } = usual;
  const free = descriptors - Math.min(ownDescriptors, descriptors / 2);
  const share = Math.min(1, free / (gossip + dialled + rpc + http * httpAddresses));
  const of = (count: number): number => Math.max(1, Math.floor(count * share));
  return { gossip: of(gossip), dialled: of(dialled), rpc: of(rpc), http: of(http) };
}
