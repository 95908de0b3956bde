import type { WallTime } from "../../chronicle.js";
import { type Testimony, tellers } from "../account.js";
import { isArrival } from "../episode.js";
import type { Evidence } from "../evidence.js";
import type { Rule, Ruling } from "../verdict.js";

/** A rule for a member that is back; `before` is what had made it go. */
type ReturnRule = (...given: [...Parameters<Rule>, before: Ruling | undefined]) => ReturnType<Rule>;

/** The times that two members tell may be out of order by this much. */
const clockFault = 300;

/** A new member and the others hear of each other within this time. */
const arrival = 5_000;

/** Two processes that have one name: both answer by it, or it moves to and fro. */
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

/** Its host has got another address, which explains whatever was found meanwhile. */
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

/** It was started again elsewhere. */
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

/** It was started again where it was. */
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
  // A member of Serf's does not tell that it was started.
  const back = evidence.all("appeared").filter(({ deed }) => deed.before !== undefined);
  if (evidence.own !== undefined || back[0] === undefined) return undefined;
  if (before?.cause !== "left" && before?.cause !== "process-gone") return undefined;
  const who = words.names(tellers(back));
  return ruling("likely", `it is back since ${words.clock(back[0].at)}, as ${who} saw`);
};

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

/** New, and nothing was the matter. */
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

/** Others knew it before this start. */
function wasThereBefore(evidence: Evidence, { at: start }: Testimony<"started">): boolean {
  const { episode, node, others } = evidence;
  const signs = episode.seen.some(({ at, from }) => from !== node && at < start - clockFault);
  const answered = others.some(({ roundTrips }) =>
    roundTrips.some(({ at }) => at < start - clockFault),
  );
  if (signs || answered) return true;
  const soon = (at: WallTime): boolean => at >= start - clockFault && at <= start + arrival;
  const arrivals = evidence.all("appeared").filter(({ at }) => soon(at));
  // A member to which it was new may lose it and see it return, all soon after this start.
  const newTo = new Set(
    arrivals.flatMap(({ deed, from }) => (deed.before === undefined ? from : [])),
  );
  if (arrivals.length > 0) return arrivals.some(({ from }) => !newTo.has(from));
  // Its numbers begin anew, and the others answer that they know higher ones.
  return evidence.all("accused").some(({ at }) => soon(at));
}
