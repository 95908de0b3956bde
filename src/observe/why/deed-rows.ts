import { isNonNegativeInteger as count } from "../../base/json-object.js";
import { memberEvents } from "../../base/member.js";
import { pluralize } from "../../base/phrases.js";
import { type Deed, type DeedOf, maxNamed } from "../deed.js";
import { isAge as time } from "./account.js";
import type { Words } from "./verdict.js";

/** Maximum length of a string field. An event with a longer one is rejected. */
const maxText = 256;

/** Type guard for a field of an event received from another member. */
type FieldCheck<T> = (value: unknown) => value is T;

type FieldChecks<D> = { readonly [K in Exclude<keyof D, "kind">]-?: FieldCheck<D[K]> };

/** Describes how `why` validates, formats, ranks and merges one kind of agent event. */
interface DeedRow<D> {
  /** Field validators. An event from another member is accepted only if all of them pass. */
  readonly fields: FieldChecks<D>;
  say(deed: D, words: Words): string;
  /**
   * Relevance rank: 0 (the default) helps to identify a cause, 1 is a consequence, and 2 is
   * background.
   */
  weight?(deed: D): 0 | 1 | 2;
  /**
   * Returns a key that is equal for all members that observed the same event. By default, reports
   * are not merged across members.
   */
  shared?(deed: D): string | undefined;
  /**
   * Returns a key that is equal for consecutive events that a member reports as one. By default,
   * each is reported separately.
   */
  repeated?(deed: D): string;
}

const text = (value: unknown): value is string =>
  typeof value === "string" && value.length <= maxText;

const flag = (value: unknown): value is boolean => typeof value === "boolean";

const yes = (value: unknown): value is true => value === true;

const names = (value: unknown): value is readonly string[] =>
  Array.isArray(value) && value.length <= maxNamed && value.every(text);

function among<const T extends string>(...words: readonly T[]): FieldCheck<T> {
  return (value): value is T => words.some((word) => word === value);
}

function maybe<T>(check: FieldCheck<T>): FieldCheck<T | undefined> {
  return (value): value is T | undefined => value === undefined || check(value);
}

const rows: { readonly [K in Deed["kind"]]: DeedRow<DeedOf<K>> } = {
  probe: {
    fields: {
      node: text,
      outcome: among("late", "helped", "tcp", "lost"),
      took: time,
      helpers: names,
      nacks: count,
      tcp: among("acked", "silent", "closed", "refused", "unreachable", "untried"),
      unheard: flag,
      heard: maybe(yes),
      delay: maybe(time),
    },
    say: sayProbe,
    weight: ({ outcome }) => (outcome === "late" ? 2 : 0),
    repeated: (deed) => `${deed.outcome} ${deed.tcp} ${deed.unheard} ${deed.heard} ${deed.node}`,
  },
  suspected: {
    fields: { node: text, by: text, exchanged: maybe(yes), incarnation: count, unheard: flag },
    say({ by, exchanged, node, unheard }, words) {
      const name = words.name(node);
      if (unheard) return `suspects ${name}, to itself: it hears nobody at all`;
      if (exchanged === true) return `suspects ${name}, as a full exchange told it`;
      return `${words.name(by)} suspects ${name}`;
    },
    // An isolated member does not broadcast its suspicion, so no other member can have seen it.
    shared: ({ by, incarnation, unheard }) => (unheard ? undefined : `${incarnation} ${by}`),
  },
  confirmed: {
    fields: { node: text, by: text, confirmations: count },
    say: ({ by, node }, words) => `${words.name(by)} suspects ${words.name(node)} as well`,
    weight: () => 1,
    shared: ({ by }) => by,
  },
  cleared: {
    fields: {
      node: text,
      why: among("refuted", "we were cut off"),
      incarnation: count,
      after: time,
    },
    say: ({ after, node, why }, words) =>
      why === "refuted"
        ? `${words.name(node)} refuted: it is alive, after ${words.span(after)} as a suspect`
        : `suspects ${words.name(node)} no longer: it had heard nobody at all for ${words.span(after)}`,
    shared: ({ incarnation, why }) => `${why} ${incarnation}`,
  },
  gone: {
    fields: {
      node: text,
      state: among("failed", "left"),
      by: text,
      why: among("timeout", "refused", "told"),
      incarnation: count,
      confirmations: count,
    },
    say: sayGone,
    shared: ({ by, incarnation, state }) => `${state} ${incarnation} ${by}`,
  },
  appeared: {
    fields: {
      node: text,
      address: text,
      before: maybe(among("failed", "left")),
      from: maybe(text),
      incarnation: count,
    },
    say({ address, before, from, node }, words) {
      const again = before === undefined ? "is new" : `is back (it was ${before})`;
      const elsewhere = from === undefined ? "" : ` instead of ${from}`;
      return `${words.name(node)} ${again}, at ${address}${elsewhere}`;
    },
    shared: ({ address, incarnation }) => `${incarnation} ${address}`,
  },
  moved: {
    fields: { node: text, from: text, to: text, incarnation: count },
    say: ({ from, node, to }, words) => `${words.name(node)} moved from ${from} to ${to}`,
    shared: ({ incarnation, to }) => `${incarnation} ${to}`,
  },
  strayed: {
    fields: { node: text, held: text, seen: text },
    say: ({ held, node, seen }, words) =>
      `${words.name(node)} is at ${seen}, and the others look for it at ${held}`,
    shared: ({ held, seen }) => `${held} ${seen}`,
  },
  contested: {
    fields: { node: text, held: text, claimed: text },
    say: ({ claimed, held, node }, words) =>
      `two agents have the name ${words.name(node)}: ${held} and ${claimed} both answer by it`,
    shared: ({ claimed, held }) => `${held} ${claimed}`,
  },
  accused: {
    fields: {
      node: text,
      by: text,
      exchanged: maybe(yes),
      of: among("suspect", "dead"),
      incarnation: count,
    },
    say: ({ by, node, of }, words) =>
      `${words.name(node)} hears that ${words.name(by)} takes it for ${of}, and refutes that`,
  },
  health: {
    fields: { node: text, score: count },
    say({ node, score }, words) {
      const health = score === 0 ? "good again" : `${score} (0 is good)`;
      return `${words.name(node)} rates its own health as ${health}`;
    },
    weight: () => 2,
    repeated: ({ node, score }) => `${score} ${node}`,
  },
  told: {
    fields: { event: among(...memberEvents), nodes: names, count },
    say: (deed) => `tells handlers and streams: ${deed.event}${sayCount(deed.count)}`,
    weight: () => 1,
    shared: ({ event }) => event,
  },
  handler: {
    fields: {
      run: count,
      script: text,
      event: text,
      nodes: names,
      count,
      took: time,
      failure: maybe(text),
    },
    say: (deed, words) =>
      `ran ${words.name(deed.script)} for ${deed.event}${sayCount(deed.count)}, ${words.span(deed.took)}${failed(deed)}`,
    weight: ({ failure }) => (failure === undefined ? 2 : 1),
  },
  applied: {
    fields: {
      balancer: text,
      way: among("none", "runtime", "reload"),
      took: time,
      cause: text,
      nodes: names,
      count,
      version: maybe(text),
      failure: maybe(text),
    },
    say: (deed, words) =>
      `balancer ${words.name(deed.balancer)} ${applied[deed.way]}${sayCount(deed.count)}, ${words.span(deed.took)} (${deed.cause})${failed(deed)}`,
    weight: ({ failure }) => (failure === undefined ? 2 : 1),
  },
  stalled: {
    fields: { node: text, how: among("paused", "busy", "clock"), took: time },
    say: ({ how, node, took }, words) =>
      `${words.name(node)} ${stalled[how]} for ${words.span(took)} until then`,
  },
  started: {
    fields: { node: text, address: text },
    say: ({ address, node }, words) => `the agent of ${words.name(node)} starts, at ${address}`,
  },
  leaving: {
    fields: { node: text },
    say: ({ node }, words) => `${words.name(node)} begins to leave`,
  },
};

export const deedKinds = Object.keys(rows) as readonly Deed["kind"][];

export function rowOf({ kind }: Deed): Omit<DeedRow<Deed>, "fields"> {
  return rows[kind];
}

/**
 * Validates an event from another member. Returns undefined if it is malformed or of an unknown
 * kind, for example from a newer version.
 */
export function readDeed(value: Readonly<Record<string, unknown>>): Deed | undefined {
  const kind = deedKinds.find((one) => one === value.kind);
  if (kind === undefined) return undefined;
  const shape: Readonly<Record<string, (field: unknown) => boolean>> = rows[kind].fields;
  const deed: Record<string, unknown> = { kind };
  for (const [name, check] of Object.entries(shape)) {
    const field = Object.hasOwn(value, name) ? value[name] : undefined;
    if (!check(field)) return undefined;
    if (field !== undefined) deed[name] = field;
  }
  // The cast is safe because every field of this kind has been validated.
  return deed as unknown as Deed;
}

const applied = {
  none: "looked and changed nothing",
  runtime: "applied the change at run time",
  reload: "applied the change by a reload",
} as const;

const stalled = {
  paused: "stood still",
  busy: "was busy",
  clock: "was suspended, or its clock was set,",
} as const;

function sayProbe(probe: DeedOf<"probe">, words: Words): string {
  const { helpers, nacks, node, outcome, took } = probe;
  if (outcome === "late")
    return `ping of ${words.name(node)} answered late, after ${words.span(took)}`;
  const parts = [`ping of ${words.name(node)} not answered`];
  // A refused connection ends the probe before the relays can respond.
  if (helpers.length > 0 && (nacks > 0 || probe.tcp !== "refused")) {
    const found =
      outcome === "helped" ? "one of them got an answer" : sayNacks(helpers.length, nacks);
    parts.push(`asked ${words.names(helpers)}: ${found}`);
  }
  if (probe.tcp !== "untried") parts.push(`TCP: ${tcp[probe.tcp]}`);
  if (probe.unheard) parts.push("nobody at all was heard meanwhile");
  if ((probe.delay ?? 0) * 5 >= took)
    parts.push(`own timers came ${words.span(probe.delay ?? 0)} late`);
  if (probe.heard === true) parts.push("but packets of it came meanwhile");
  return parts.join("; ");
}

function sayNacks(helpers: number, nacks: number): string {
  if (nacks === 0) return "nothing came of that";
  if (nacks >= helpers) return "no answer either";
  return `${nacks} got no answer either, of the rest nothing was heard`;
}

const tcp = {
  acked: "answered",
  silent: "connected, no answer",
  closed: "connected, and closed without an answer",
  refused: "connection refused",
  unreachable: "no connection",
} as const;

function sayGone({ by, confirmations, node, state, why }: DeedOf<"gone">, words: Words): string {
  const name = words.name(node);
  if (state === "left") return `${name} left${by === node ? " on purpose" : ""}`;
  const agreed = confirmations === 0 ? "" : ` (${pluralize(confirmations, "other")} agreed)`;
  if (why === "told") return `${name} failed, says ${words.name(by)}`;
  const reason = why === "refused" ? "its host refuses connections" : "it did not refute in time";
  return `${name} failed: ${reason}${agreed}`;
}

function sayCount(count: number): string {
  return count > 1 ? ` of ${count} members` : "";
}

function failed({ failure }: { readonly failure?: string | undefined }): string {
  return failure === undefined ? "" : `: FAILED: ${failure}`;
}
