import { formatAddress } from "../../../src/base/cluster/address.ts";
import { noGossipExtensions, type SwimConfig, timingProfiles } from "../../../src/swim/config.ts";
import type { StreamId } from "../../../src/swim/host.ts";
import type {
  DeadMessage,
  PacketMessage,
  SuspectMessage,
} from "../../../src/wire/swim-messages.ts";
import { makeAliveMessage, SwimHarness } from "./swim-host.ts";

/** The LAN profile without probes and periodic push/pulls. */
export const quietTiming = { ...timingProfiles.lan, probeInterval: 1e9, pushPullInterval: 1e9 };

export const addressOf = (name: string): string => `10.0.0.${name.slice(1)}:7946`;

/** Returns the names m2, m3 and so on. */
export function listPeers(count: number): string[] {
  return Array.from({ length: count }, (_, index) => `m${index + 2}`);
}

export function makeSuspectMessage(node: string, from = "m99", incarnation = 1): SuspectMessage {
  return { kind: "suspect", node, incarnation, from };
}

/** Pass the member's own name as `from` for a graceful leave. */
export function makeDeadMessage(node: string, from = "m99", incarnation = 1): DeadMessage {
  return { kind: "dead", node, incarnation, from };
}

/** Delivers messages from a peer. */
export function deliver(node: SwimHarness, ...messages: PacketMessage[]): void {
  node.receive("10.0.0.99:7946", ...messages);
}

/**
 * Starts a node that knows the members m2, m3 and so on. By default, it has no extensions and sends
 * nothing but gossip. The records of what it has done so far are cleared.
 */
export function startQuietNode(
  peerCount: number,
  overrides: Partial<SwimConfig> = {},
  seed = 1,
): SwimHarness {
  const config = { timing: quietTiming, gossipExtensions: noGossipExtensions, ...overrides };
  const node = SwimHarness.started(config, seed);
  for (const name of listPeers(peerCount)) deliver(node, makeAliveMessage(name));
  clearRecords(node);
  return node;
}

/** Like {@link startQuietNode}, but runs until the node has nothing left to gossip. */
export function startIdleNode(
  peerCount: number,
  overrides: Partial<SwimConfig> = {},
  seed = 1,
): SwimHarness {
  const node = startQuietNode(peerCount, overrides, seed);
  for (let tick = 0; tick < 100 && node.swim.queuedBroadcasts > 0; tick += 1) node.run(200);
  clearRecords(node);
  return node;
}

function clearRecords({ delegate, host }: SwimHarness): void {
  for (const records of [host.outputs, host.lines, host.observations, delegate.events])
    records.length = 0;
}

/** Returns the messages of one kind that were sent since the last call, each with its recipient. */
export function takeMessages<Kind extends PacketMessage["kind"]>(node: SwimHarness, kind: Kind) {
  return node
    .takePackets()
    .flatMap(({ messages, to }) =>
      messages
        .filter((message) => message.kind === kind)
        .map((message) => ({ ...(message as Extract<PacketMessage, { kind: Kind }>), to })),
    );
}

/** Acks the pings that were sent since the last call, or those to `address`. Returns their number. */
export function ackPings(node: SwimHarness, address?: string): number {
  const pings = takeMessages(node, "ping").filter(({ to }) => to === (address ?? to));
  for (const { seq, to } of pings) node.receive(to, { kind: "ack", seq, payload: undefined });
  return pings.length;
}

/** Returns the connections that were opened since the last call. */
export function takeDials(node: SwimHarness): { to: string; stream: StreamId }[] {
  return node
    .takeOutputs()
    .flatMap((output) =>
      output.kind === "dial" ? [{ to: formatAddress(output.to), stream: output.stream }] : [],
    );
}

/** Returns the log lines at the info level and above. */
export function readLog({ host }: SwimHarness): string[] {
  return host.lines.filter((line) => !line.startsWith("debug"));
}
