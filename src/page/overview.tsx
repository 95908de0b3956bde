import type { JSX } from "preact";
import type { ServerStatus } from "../lb/report/status.js";
import type { HistoryEntry } from "../observe/chronicle.js";
import type { MemberInfo, SelfInfo } from "../observe/member-info.js";
import { abridged, ago, howMany, printable, span, thousands } from "./format.js";
import { useAgentNow } from "./hooks.js";
import { Sentence } from "./inline.js";
import { standingOf } from "./members.js";
import { differingOf } from "./pool.js";
import type { PageState } from "./state.js";
import { failureCause, memberNames, memberParts, type Part } from "./words.js";

interface OverviewProps {
  readonly state: PageState;
  readonly self: SelfInfo;
  readonly members: readonly MemberInfo[];
}

const mostFindings = 4;

/** Shows the current problems, or that there are none, and which agent is reporting them. */
export function Overview({ state, self, members }: OverviewProps): JSX.Element {
  const now = useAgentNow();
  const findings = findingsOf(state, members, now);
  const { address, dns = [], encrypted, health, name, startedAt, version } = self;
  const facts = [
    address,
    `up ${span(now - Date.parse(startedAt))}`,
    encrypted ? "encrypted" : "not encrypted",
    ...dns.map((at) => `DNS at ${at}`),
    ...(health === 0 ? [] : ["slow itself, so it gives others more time"]),
    `gossipd ${version}`,
  ];
  return (
    <section class="overview" aria-label="Overview">
      {findings.slice(0, mostFindings).map(({ parts, tone }, index) => {
        const Line = index === 0 ? "h2" : "p";
        return (
          <Line class={`finding ${tone}`}>
            <Sentence parts={parts} />
          </Line>
        );
      })}
      <p class="vitals">
        <span>
          As <b>{printable(name)}</b> sees it
        </span>
        {facts.map((fact) => (
          <span key={fact}>{fact}</span>
        ))}
      </p>
    </section>
  );
}

/** A one-line statement about the cluster's health. */
interface Headline {
  readonly tone: "good" | "warn" | "bad";
  readonly parts: readonly Part[];
}

/** Older handler failures appear only in the timeline. */
const recent = 3_600_000;

type Known = Pick<PageState, "happenings" | "lb" | "self">;

/**
 * Returns the most important problems, worst first, or a single all-clear line. `now` is on the
 * agent's clock; if it is omitted, the lines contain no relative times and so stay stable.
 */
export function findingsOf(
  { happenings, lb, self }: Known,
  members: readonly MemberInfo[],
  now?: number,
): readonly Headline[] {
  const when = (at: number | undefined) =>
    now === undefined || at === undefined ? "" : ` ${ago(now - at)}`;
  const those = (standing: string) => members.filter((one) => standingOf(one) === standing);
  const findings: Headline[] = [];
  const add = (tone: Headline["tone"], ...parts: readonly Part[]) => findings.push({ tone, parts });

  if (self?.isolated === true) add("bad", "This agent hears no other member: it may be cut off");
  else if (self?.joined === false) add("warn", "This agent has not found the others yet");
  const failures = failuresOf(those("failed"), happenings);
  const [last] = failures;
  if (last !== undefined) {
    const names = failures.map(({ name }) => name);
    const alone = failures.length === 1;
    const cause = alone && last.cause !== "" ? `: ${last.cause}` : "";
    const begin = alone || when(last.at) === "" ? " failed" : " failed, the last one";
    add("bad", ...memberParts(names), `${begin}${when(last.at)}${cause}`);
  }
  const { address, trouble } = lb?.virtualIp ?? {};
  if (trouble) add("bad", `Shared address ${address}: ${abridged(trouble, 160)}`);
  for (const { name, ok, pools, process, reason } of lb?.balancers ?? []) {
    const differing = differingOf(pools, process !== null);
    const [one] = differing;
    if (!ok) add("bad", `Balancer ${name}: ${abridged(reason ?? "it failed", 160)}`);
    else if (differing.length === 1 && one) add("warn", `Balancer ${name} `, ...mismatch(one));
    else if (one) {
      const nodes = [...new Set(differing.map(({ node }) => node))].filter(Boolean);
      const servers = howMany(differing.length, "server");
      add("warn", `Balancer ${name} has ${servers} not as wanted: `, ...memberParts(nodes));
    }
  }
  const suspects = those("suspected");
  const [suspect] = suspects;
  if (suspect !== undefined) {
    const by = suspects.length === 1 ? `, say ${memberNames(suspect.suspectedBy)}` : "";
    const verb = suspects.length === 1 ? " does not answer" : " do not answer";
    add("warn", ...memberParts(suspects.map(({ name }) => name)), `${verb}${by}`);
  }
  for (const { at, failure, script } of failedHandlers(happenings, now)) {
    add("warn", `Handler ${script} failed${when(at)}: ${abridged(failure, 160)}`);
  }
  const leaving = those("leaving").map(({ name }) => name);
  if (leaving.length > 0) {
    add("good", ...memberParts(leaving), leaving.length === 1 ? " is leaving" : " are leaving");
  }
  if (findings.length > 0) return findings;
  const alive = those("alive").length;
  add("good", alive <= 1 ? "This agent is alone" : `All ${thousands(alive)} members are alive`);
  return findings;
}

interface Failure {
  readonly name: string;
  at?: number;
  cause: string;
}

/** Returns the time and cause of each failure, most recent first. */
function failuresOf(failed: readonly MemberInfo[], happenings: readonly HistoryEntry[]): Failure[] {
  const failures = new Map<string, Failure>(failed.map(({ name }) => [name, { name, cause: "" }]));
  for (const { at, deed } of happenings) {
    const failure = "node" in deed ? failures.get(deed.node) : undefined;
    if (failure === undefined) continue;
    failure.cause = failureCause(deed) ?? failure.cause;
    if (deed.kind === "gone") failure.at = at;
  }
  return [...failures.values()].sort((one, other) => (other.at ?? 0) - (one.at ?? 0));
}

function mismatch({ desired, node, served }: ServerStatus): readonly Part[] {
  const who: Part = node === "" ? "a server of no member" : { member: node };
  if (served === null || (desired?.admission === "ready" && served.state !== "ready")) {
    return ["sends no requests to ", who, " yet"];
  }
  if (desired?.admission === "ready") return ["gives ", who, " another share than wanted"];
  const verb = served.state === "ready" ? "still sends requests to " : "still has ";
  return [verb, who, ` (${desired?.cause ?? "gone"})`];
}

/** Returns the handlers whose most recent run failed within `handlerFailureWindow`. */
function failedHandlers(happenings: readonly HistoryEntry[], now: number | undefined) {
  const since = (now ?? happenings.at(-1)?.at ?? 0) - recent;
  const last = new Map<string, { at: number; script: string; failure: string }>();
  for (const { at, deed } of happenings) {
    if (deed.kind !== "handler" || at < since) continue;
    if (deed.failure === undefined) last.delete(deed.script);
    else last.set(deed.script, { at, script: deed.script, failure: deed.failure });
  }
  return [...last.values()];
}
