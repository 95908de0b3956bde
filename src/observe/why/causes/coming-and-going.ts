import type { WallTime } from "../../chronicle.js";
import { type Testimony, tellers } from "../account.js";
import { isArrival } from "../episode.js";
import type { Evidence } from "../evidence.js";
import type { Rule, Ruling } from "../verdict.js";

/** A rule for a member that came back. `departure` is the diagnosis of why it went away. */
type ReturnRule = (...given: [...Parameters<Rule>, before: Ruling | undefined]) => ReturnType<Rule>;

/** Maximum expected error when comparing the timestamps of two members. */
const clockFault = 300;

/** Time within which a new member and its peers learn of each other. */
const arrival = 5_000;

/**
 * Matches a name conflict: two addresses ack under the same name, or the member flaps between two
 * addresses.
 */
export const contested: Rule = (evidence, words, name) => {
  const ruling = (one: string, other: string) => ({
    cause: "contested" as const,
    summary: `Two agents have the name ${name}: at ${one} and at ${other}.`,
    advice: "Give each agent a name of its own (-node).",
  });
  const found = evidence.all("contested");
  if (found[0] !== undefined) {
    const { claimed, held } = found[0].deed;
    const reason = `${words.names(tellers(found))} asked at both addresses by that name, and both answered`;
    return { ...ruling(held, claimed), confidence: "certain", because: [reason] };
  }
  const moves = evidence.all("moved");
  const back = moves.find(({ at, deed }) =>
    moves.some((other) => other.at < at && other.deed.from === deed.to),
  );
  if (back === undefined) return undefined;
  const { from, to } = back.deed;
  const reason = `it was seen to move to and fro between ${from} and ${to}, ${words.times(moves.length)}`;
  return { ...ruling(from, to), confidence: "likely", because: [reason] };
};

/**
 * Matches a host whose address changed while the agent was running. This explains any other symptom
 * in the incident.
 */
export const readdressed: Rule = (evidence, words, name) => {
  const { node } = evidence;
  const told = evidence.all("moved").findLast(({ from }) => from === node);
  if (told !== undefined) {
    const { from, to } = told.deed;
    const moves = [...evidence.all("moved"), ...evidence.all("appeared")];
    const others = tellers(moves.filter((one) => one.from !== node && destinationOf(one) === to));
    return {
      cause: "moved",
      confidence: "certain",
      summary: `${name} got another address while it ran: ${to} instead of ${from}.`,
      because: [
        `it says so itself since ${words.clock(told.at)}`,
        others.length > 0 && `${words.names(others)} saw it there`,
      ],
    };
  }
  const strayed = evidence.all("strayed");
  const last = strayed.at(-1);
  if (last === undefined || evidence.all("moved").length > 0) return undefined;
  const { held, seen } = last.deed;
  const who = tellers(strayed);
  const isSure = who.includes(node);
  return {
    cause: "moved",
    confidence: isSure ? "certain" : "likely",
    summary: `${name} is at ${seen}, and the others look for it at ${held}.`,
    because: [
      isSure
        ? `its host has got another address, as it says itself since ${words.clock(last.at)}`
        : `packets of it came to ${words.names(who)} from there: its host has got another address, or there is address translation on the way`,
      "it advertises the address that it was started with",
    ],
    advice: `On the host of ${name}: start the agent with the address at which others reach it (-bind, -advertise), or without any, and it follows its host.`,
  };
};

/** Matches an agent that restarted at a different address. */
export const moved: ReturnRule = (evidence, words, name, before) => {
  const came = evidence.all("appeared").filter(({ deed }) => deed.from !== undefined);
  const moves = [...evidence.all("moved"), ...came];
  const last = moves.toSorted((one, other) => one.at - other.at).at(-1);
  if (last === undefined) return undefined;
  const to = destinationOf(last);
  const who = tellers(moves.filter((move) => destinationOf(move) === to));
  const how = came.length > 0 ? "after it was gone" : "before it was missed";
  return {
    cause: "moved",
    confidence: "certain",
    summary: `${name} was started again elsewhere: at ${to} instead of ${last.deed.from}.`,
    because: [
      `${words.names(who)} saw it at ${to} ${how}`,
      before !== undefined && `before: ${before.summary.replace(/\.$/, "")}`,
      ...(before?.because ?? []),
    ],
  };
};

/** Matches an agent that restarted at the same address. */
export const restarted: ReturnRule = (evidence, words, name, before) => {
  const went = before?.cause === "left" ? "left on purpose" : "was stopped or killed";
  const ruling = (confidence: Ruling["confidence"], reason: string): Ruling => ({
    cause: "restarted",
    confidence,
    summary: `${name} ${went} and was started again, at the same address.`,
    because: [reason, ...(before?.because ?? [])],
  });
  const start = evidence.all("started").at(-1);
  if (start !== undefined && wasThereBefore(evidence, start)) {
    return ruling("certain", `its agent is new since ${words.clock(start.at)}`);
  }
  // A Serf agent does not report its own start, so infer the restart from its reappearance.
  const back = evidence.all("appeared").filter(({ deed }) => deed.before !== undefined);
  if (evidence.own !== undefined || back[0] === undefined) return undefined;
  if (before?.cause !== "left" && before?.cause !== "process-gone") return undefined;
  const who = words.names(tellers(back));
  return ruling("likely", `it is back since ${words.clock(back[0].at)}, as ${who} saw`);
};

/** Matches a graceful leave. */
export const left: Rule = (evidence, words, name) => {
  const { node } = evidence;
  const heard = evidence
    .all("gone")
    .filter(({ deed }) => deed.state === "left" && deed.by === node);
  const told = [...evidence.all("leaving"), ...heard];
  const [first] = told;
  if (first === undefined) return undefined;
  const hearers = new Set(tellers(told).filter((from) => from !== node));
  return {
    cause: "left",
    confidence: "certain",
    summary: `${name} left on purpose.`,
    because: [
      hearers.size === 0
        ? `it began to leave at ${words.clock(first.at)}`
        : `it said so itself at ${words.clock(first.at)}, and ${words.names(hearers)} heard that`,
    ],
  };
};

/** Matches a join without any other symptom. */
export const joined: Rule = (evidence, words, name) => {
  const { episode } = evidence;
  if (!episode.seen.every(isArrival)) return undefined;
  const arrivals = evidence.all("appeared");
  const again = arrivals.some(({ deed }) => deed.before !== undefined);
  const how =
    arrivals.length === 0
      ? "its agent was started"
      : `${words.names(tellers(arrivals))} saw it come`;
  return {
    cause: "joined",
    confidence: "certain",
    summary: `${name} ${again ? "came back" : "joined"}.`,
    because: [`${how} at ${words.clock(episode.begin)}`],
  };
};

function destinationOf({ deed }: Testimony<"moved"> | Testimony<"appeared">): string {
  return deed.kind === "moved" ? deed.to : deed.address;
}

/** Returns true if other members knew the subject before this start, which makes it a restart. */
function wasThereBefore(evidence: Evidence, { at: start }: Testimony<"started">): boolean {
  const { episode, node, others } = evidence;
  const signs = episode.seen.some(({ at, from }) => from !== node && at < start - clockFault);
  const answered = others.some(({ roundTrips }) =>
    roundTrips.some(({ at }) => at < start - clockFault),
  );
  if (signs || answered) return true;
  const soon = (at: WallTime): boolean => at >= start - clockFault && at <= start + arrival;
  const arrivals = evidence.all("appeared").filter(({ at }) => soon(at));
  // Shortly after the start, a peer may see the subject join for the first time, lose it and see it
  // return. That is not evidence of a restart.
  const newTo = new Set(
    arrivals.flatMap(({ deed, from }) => (deed.before === undefined ? from : [])),
  );
  if (arrivals.length > 0) return arrivals.some(({ from }) => !newTo.has(from));
  // A restart resets the incarnation number, so peers that remember a higher one force the subject
  // to refute.
  return evidence.all("accused").some(({ at }) => soon(at));
}
