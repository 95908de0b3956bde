import { memberEventKinds } from "../../base/cluster/member.ts";
import { memberReadinessKinds, readinessLabels } from "../../base/cluster/readiness.ts";
import * as json from "../../base/json/json-schema.ts";
import { pluralize } from "../../base/text/format-text.ts";
import { type AgentEvent, type AgentEventOfKind, maxMemberNamesPerEvent } from "../agent-event.ts";
import type { ExplanationFormatter } from "./diagnosis.ts";
import { eventAgeSchema as time } from "./member-report.ts";

/** Maximum length of a string field. An event with a longer one is rejected. */
const maxStringLength = 256;

/** The fields that members exchange. Tag changes stay in the local history. */
type FieldSchemas<D> = {
  readonly [K in Exclude<keyof D, "kind" | "changes">]-?: json.Schema<D[K]>;
};

/** Describes how `why` validates, formats, ranks and merges one kind of agent event. */
interface EventDescriptor<D> {
  /** An event from another member is accepted only if all of its fields are valid. */
  readonly fields: FieldSchemas<D>;
  describe(event: D, fmt: ExplanationFormatter): string;
  /**
   * Relevance rank: 0 (the default) helps to identify a cause, 1 is a consequence, and 2 is
   * background.
   */
  weight?(event: D): 0 | 1 | 2;
  /**
   * Returns a key under which several members' reports of the same event are merged into one. If
   * omitted, reports are not merged across members.
   */
  groupKey?(event: D): string | undefined;
  /**
   * Returns a key under which one member's consecutive repetitions of an event are merged into one.
   * If omitted, each is reported separately.
   */
  repeatKey?(event: D): string;
}

const { count, oneOf } = json;
const text = json.string.refine(({ length }) => length <= maxStringLength);
const names = json.array(text).refine(({ length }) => length <= maxMemberNamesPerEvent);

const descriptors: { readonly [K in AgentEvent["kind"]]: EventDescriptor<AgentEventOfKind<K>> } = {
  probe: {
    fields: {
      node: text,
      outcome: oneOf("late", "helped", "tcp", "lost"),
      took: time,
      helpers: names,
      nacks: count,
      tcp: oneOf("acked", "silent", "closed", "refused", "unreachable", "untried"),
      unheard: json.boolean,
      heard: json.onlyTrue.optional,
      delay: time.optional,
    },
    describe: describeProbe,
    weight: ({ outcome }) => (outcome === "late" ? 2 : 0),
    repeatKey: (event) =>
      `${event.outcome} ${event.tcp} ${event.unheard} ${event.heard} ${event.node}`,
  },
  suspected: {
    fields: {
      node: text,
      by: text,
      exchanged: json.onlyTrue.optional,
      incarnation: count,
      unheard: json.boolean,
    },
    describe({ by, exchanged: viaPushPull, node, unheard: wasIsolated }, fmt) {
      const name = fmt.name(node);
      if (wasIsolated)
        return `suspects ${name} locally (no peer is reachable, so this is not broadcast)`;
      if (viaPushPull === true) return `suspects ${name} after a push/pull sync`;
      return `${fmt.name(by)} suspects ${name}`;
    },
    // An isolated member does not broadcast its suspicion, so no other member can have seen it.
    groupKey: ({ by, incarnation, unheard: wasIsolated }) =>
      wasIsolated ? undefined : `${incarnation} ${by}`,
  },
  confirmed: {
    fields: { node: text, by: text, confirmations: count },
    describe: ({ by, node }, fmt) => `${fmt.name(by)} confirms the suspicion of ${fmt.name(node)}`,
    weight: () => 1,
    groupKey: ({ by }) => by,
  },
  cleared: {
    fields: {
      node: text,
      why: oneOf("refuted", "we were cut off"),
      incarnation: count,
      after: time,
    },
    describe: ({ after, node, why: reason }, fmt) =>
      reason === "refuted"
        ? `${fmt.name(node)} refuted the suspicion after ${fmt.duration(after)}`
        : `dropped its suspicion of ${fmt.name(node)} after being isolated for ${fmt.duration(after)}`,
    groupKey: ({ incarnation, why: reason }) => `${reason} ${incarnation}`,
  },
  gone: {
    fields: {
      node: text,
      state: oneOf("failed", "left"),
      by: text,
      why: oneOf("timeout", "closed", "refused", "told"),
      incarnation: count,
      confirmations: count,
    },
    describe: describeGone,
    groupKey: ({ by, incarnation, state }) => `${state} ${incarnation} ${by}`,
  },
  appeared: {
    fields: {
      node: text,
      address: text,
      before: oneOf("failed", "left").optional,
      from: text.optional,
      incarnation: count,
    },
    describe({ address, before, from, node }, fmt) {
      const description = before === undefined ? "joined" : `rejoined (previous status: ${before})`;
      const previousAddress = from === undefined ? "" : ` (previous address: ${from})`;
      return `${fmt.name(node)} ${description} at ${address}${previousAddress}`;
    },
    groupKey: ({ address, incarnation }) => `${incarnation} ${address}`,
  },
  moved: {
    fields: { node: text, from: text, to: text, incarnation: count },
    describe: ({ from, node, to }, fmt) => `${fmt.name(node)} moved from ${from} to ${to}`,
    groupKey: ({ incarnation, to }) => `${incarnation} ${to}`,
  },
  strayed: {
    fields: { node: text, held: text, seen: text },
    describe: ({ held: knownAddress, node, seen: observedAddress }, fmt) =>
      `${fmt.name(node)} is at ${observedAddress} but advertises ${knownAddress}`,
    groupKey: ({ held: knownAddress, seen: observedAddress }) =>
      `${knownAddress} ${observedAddress}`,
  },
  contested: {
    fields: { node: text, held: text, claimed: text },
    describe: ({ claimed: claimedAddress, held: knownAddress, node }, fmt) =>
      `name conflict: ${knownAddress} and ${claimedAddress} both respond as ${fmt.name(node)}`,
    groupKey: ({ claimed: claimedAddress, held: knownAddress }) =>
      `${knownAddress} ${claimedAddress}`,
  },
  accused: {
    fields: {
      node: text,
      by: text,
      exchanged: json.onlyTrue.optional,
      of: oneOf("suspect", "dead"),
      incarnation: count,
    },
    describe: ({ by, node, of }, fmt) =>
      `${fmt.name(node)} refutes a ${of} message from ${fmt.name(by)}`,
  },
  health: {
    fields: { node: text, score: count },
    describe({ node, score }, fmt) {
      const health = score === 0 ? "recovered" : `degraded (score ${score})`;
      return `local health of ${fmt.name(node)} ${health}`;
    },
    weight: () => 2,
    repeatKey: ({ node, score }) => `${score} ${node}`,
  },
  told: {
    fields: { event: oneOf(...memberEventKinds), nodes: names, count },
    describe: (event) => `emitted ${event.event}${formatCountSuffix(event.count)}`,
    weight: () => 1,
    groupKey: ({ event }) => event,
  },
  handler: {
    fields: {
      run: count,
      script: text,
      event: text,
      nodes: names,
      count,
      took: time,
      failure: text.optional,
    },
    describe: (event, fmt) =>
      `ran handler ${fmt.name(event.script)} for ${event.event}${formatCountSuffix(event.count)} ` +
      `in ${fmt.duration(event.took)}${formatFailureSuffix(event)}`,
    weight: ({ failure }) => (failure === undefined ? 2 : 1),
  },
  applied: {
    fields: {
      balancer: text,
      target: oneOf("handlers", "command", "virtual-ip").optional,
      way: oneOf("none", "runtime", "reload"),
      took: time,
      cause: text,
      nodes: names,
      count,
      version: text.optional,
      failure: text.optional,
    },
    describe: (event, fmt) =>
      `balancer ${fmt.name(event.balancer)} ${describeAction(event)}${formatCountSuffix(event.count)} ` +
      `in ${fmt.duration(event.took)} (trigger: ${event.cause})${formatFailureSuffix(event)}`,
    weight: ({ failure }) => (failure === undefined ? 2 : 1),
  },
  stalled: {
    fields: { node: text, how: oneOf("paused", "busy", "clock"), took: time },
    describe: ({ how: stallKind, node, took: duration }, fmt) =>
      `${fmt.name(node)} resumed after ${stallLabels[stallKind]} ${fmt.duration(duration)}`,
  },
  readiness: {
    fields: { node: text, readiness: oneOf(...memberReadinessKinds), reason: text.optional },
    describe: ({ node, readiness, reason }, fmt) =>
      `${fmt.name(node)} is ${readinessLabels[readiness]}${reason === undefined ? "" : `: ${reason}`}`,
    weight: () => 1,
  },
  started: {
    fields: { node: text, address: text },
    describe: ({ address, node }, fmt) => `agent ${fmt.name(node)} started at ${address}`,
  },
  leaving: {
    fields: { node: text },
    describe: ({ node }, fmt) => `${fmt.name(node)} started to leave`,
  },
};

export const agentEventKinds = Object.keys(descriptors) as readonly AgentEvent["kind"][];

export function getEventDescriptor({
  kind,
}: AgentEvent): Omit<EventDescriptor<AgentEvent>, "fields"> {
  return descriptors[kind];
}

/**
 * Validates an event from another member. Returns undefined if it is malformed or of an unknown
 * kind, for example from a newer version.
 */
export function parseAgentEvent(value: Readonly<Record<string, unknown>>): AgentEvent | undefined {
  const kind = agentEventKinds.find((candidate) => candidate === value.kind);
  if (kind === undefined) return undefined;
  const fields = json.object(descriptors[kind].fields).parse(value);
  // The cast is safe because every field of this kind has been validated.
  return fields && ({ kind, ...fields } as AgentEvent);
}

const applyMethodLabels = {
  none: "made no changes",
  runtime: "applied changes through the runtime API",
  reload: "applied changes with a reload",
} as const;

function describeAction({ target, way }: AgentEventOfKind<"applied">): string {
  if (target === undefined || way === "none") return applyMethodLabels[way];
  return target === "virtual-ip" ? "moved the address" : "ran its scripts";
}

const stallLabels = {
  paused: "being paused for",
  busy: "being busy for",
  clock: "a suspend or clock jump lasting",
} as const;

function describeProbe(probe: AgentEventOfKind<"probe">, fmt: ExplanationFormatter): string {
  const { helpers: relays, nacks, node, outcome, took: duration } = probe;
  if (outcome === "late") return `late ack from ${fmt.name(node)} after ${fmt.duration(duration)}`;
  const clauses = [`no ack from ${fmt.name(node)}`];
  // A refused connection ends the probe before the relays can respond.
  if (relays.length > 0 && (nacks > 0 || probe.tcp !== "refused")) {
    const relayResult = outcome === "helped" ? "ack received" : describeNacks(relays.length, nacks);
    clauses.push(`indirect probe via ${fmt.names(relays)}: ${relayResult}`);
  }
  if (probe.tcp !== "untried") clauses.push(`TCP: ${tcpOutcomeLabels[probe.tcp]}`);
  if (probe.unheard) clauses.push("no packets received from any member");
  if ((probe.delay ?? 0) * 5 >= duration)
    clauses.push(`local timers fired ${fmt.duration(probe.delay ?? 0)} late`);
  if (probe.heard === true) clauses.push("other packets from the target were still received");
  return clauses.join("; ");
}

function describeNacks(relayCount: number, nacks: number): string {
  if (nacks === 0) return "no response";
  if (nacks >= relayCount) return "no ack";
  return `no ack (only ${nacks} of ${relayCount} relays responded)`;
}

const tcpOutcomeLabels = {
  acked: "ack received",
  silent: "connected but no ack",
  closed: "connection closed without an ack",
  refused: "connection refused",
  unreachable: "unreachable",
} as const;

function describeGone(
  { by, confirmations, node, state, why: trigger }: AgentEventOfKind<"gone">,
  fmt: ExplanationFormatter,
): string {
  const name = fmt.name(node);
  if (state === "left") return `${name} left`;
  const confirmationNote =
    confirmations === 0 ? "" : ` (${pluralize(confirmations, "confirmation")})`;
  if (trigger === "told") return `${name} declared failed by ${fmt.name(by)}`;
  const reason = trigger === "timeout" ? "suspicion timed out" : `connection ${trigger}`;
  return `${name} declared failed: ${reason}${confirmationNote}`;
}

function formatCountSuffix(count: number): string {
  return count > 1 ? ` (${count} members)` : "";
}

function formatFailureSuffix({ failure }: { readonly failure?: string | undefined }): string {
  return failure === undefined ? "" : `; failed: ${failure}`;
}
