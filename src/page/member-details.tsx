import type { ComponentChildren, JSX } from "preact";
import { useContext } from "preact/hooks";
import type { SelfInfo } from "../observe/member-info.js";
import { CopyableCommand, whyAdvice } from "./commands.js";
import { ago, howMany, printable, span, timeTaken } from "./format.js";
import { ClockAhead, useActions, useNow } from "./hooks.js";
import { Sentence, StandingIcon, TagButtons } from "./inline.js";
import { standingOf } from "./members.js";
import type { WatchedMember } from "./state.js";
import type { Part } from "./words.js";

const [width, height] = [120, 28];

/** Shows everything that the agent knows about one member. */
export function MemberDetails(props: { member: WatchedMember; self: SelfInfo }): JSX.Element {
  const { self } = props;
  const { change, info: member, times } = props.member;
  const { choose } = useActions();
  const now = useNow();
  const agentNow = now + useContext(ClockAhead);
  const { name, address, tags, rttMillis, lastRttMillis, lastAckedAt, lostProbes } = member;
  const { suspectedBy, suspectedSince } = member;
  const standing = standingOf(member);
  const isSelf = name === self.name;
  const advice = isSelf ? undefined : whyAdvice(self, name);
  return (
    <section class="card details" aria-label={`Member ${printable(name)}`} data-details={name}>
      <header>
        <h2>
          <StandingIcon standing={standing} />
          <span class="clip" title={printable(name)}>
            {printable(name)}
          </span>
        </h2>
        <button
          type="button"
          class="quiet"
          aria-label="Close"
          title="Close (Esc)"
          onClick={() => choose(undefined)}
        >
          ✕
        </button>
      </header>
      <dl>
        <Term title="Status">
          <span class={`standing ${standing}`}>{standing}</span>
          {suspectedBy.length > 0 && (
            <>
              {" by "}
              <Sentence parts={commaList(suspectedBy)} />
              {suspectedSince !== null && ` for ${span(agentNow - Date.parse(suspectedSince))}`}
            </>
          )}
        </Term>
        <Term title="Address">
          <code>{address}</code>
        </Term>
        {isSelf ? (
          <Term title="Health">{self.health === 0 ? "good" : "slow itself"}</Term>
        ) : (
          <>
            <Term title="Round trip">
              {lastRttMillis === null ? "not measured lately" : timeTaken(lastRttMillis)}
              {rttMillis !== null && <small> estimated {timeTaken(rttMillis)}</small>}
              <RttCurve times={times} />
            </Term>
            <Term title="Last answer">
              {lastAckedAt === null
                ? "no ping of this agent lately"
                : ago(agentNow - Date.parse(lastAckedAt))}
              {lostProbes > 0 && (
                <span class="warn"> {howMany(lostProbes, "ping")} without an answer</span>
              )}
            </Term>
          </>
        )}
        <Term title="Tags">
          {Object.keys(tags).length === 0 ? "none" : <TagButtons tags={tags} />}
        </Term>
        {change !== undefined && (
          <Term title="Changed">
            {printable(change.words)} <small>{ago(now - change.at)}</small>
          </Term>
        )}
      </dl>
      {advice !== undefined && <CopyableCommand advice={advice} />}
    </section>
  );
}

function Term({ title, children }: { title: string; children: ComponentChildren }): JSX.Element {
  return (
    <>
      <dt>{title}</dt>
      <dd>{children}</dd>
    </>
  );
}

function commaList(names: readonly string[]): readonly Part[] {
  return names.flatMap((member, index) => (index === 0 ? [{ member }] : [", ", { member }]));
}

/** Plots the RTT samples collected since the page was opened, newest on the right. */
function RttCurve({ times }: { times: readonly number[] }): JSX.Element | null {
  if (times.length < 2) return null;
  const most = Math.max(...times);
  const step = width / (times.length - 1);
  const yOf = (time: number): number => height - 3 - (time / most) * (height - 8);
  const line = times
    .map((time, at) => `${(at * step).toFixed(1)},${yOf(time).toFixed(1)}`)
    .join(" ");
  return (
    <svg
      class="curve"
      width={width + 6}
      height={height}
      viewBox={`-3 0 ${width + 6} ${height}`}
      role="img"
      aria-label={`The last ${times.length} round trips, at most ${timeTaken(most)}`}
    >
      <polygon points={`0,${height} ${line} ${width},${height}`} />
      <polyline points={line} />
      <circle cx={width} cy={yOf(times.at(-1) ?? 0)} r={2.5} />
    </svg>
  );
}
