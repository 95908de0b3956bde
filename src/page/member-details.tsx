import type { ComponentChildren, JSX } from "preact";
import { useContext } from "preact/hooks";
import type { SelfInfo } from "../observe/member-info.js";
import { CopyableCommand, whyAdvice } from "./commands.js";
import { ago, counted, duration, shown, span } from "./format.js";
import { ClockAhead, useActions, useNow } from "./hooks.js";
import { Sentence, StandingIcon, TagButtons } from "./inline.js";
import { standingOf } from "./members.js";
import type { WatchedMember } from "./state.js";
import type { Part } from "./words.js";

const [width, height] = [120, 28];

/** All that this agent knows of one member. */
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
    <section class="card details" aria-label={`Member ${shown(name)}`} data-details={name}>
      <header>
        <h2>
          <StandingIcon standing={standing} />
          <span class="clip" title={shown(name)}>
            {shown(name)}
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
        <Fact title="Status">
          <span class={`standing ${standing}`}>{standing}</span>
          {suspectedBy.length > 0 && (
            <>
              {" by "}
              <Sentence parts={namesOf(suspectedBy)} />
              {suspectedSince !== null && ` for ${span(agentNow - Date.parse(suspectedSince))}`}
            </>
          )}
        </Fact>
        <Fact title="Address">
          <code>{address}</code>
        </Fact>
        {isSelf ? (
          <Fact title="Health">{self.health === 0 ? "good" : "slow itself"}</Fact>
        ) : (
          <>
            <Fact title="Round trip">
              {lastRttMillis === null ? "not measured lately" : duration(lastRttMillis)}
              {rttMillis !== null && <small> estimated {duration(rttMillis)}</small>}
              <Curve times={times} />
            </Fact>
            <Fact title="Last answer">
              {lastAckedAt === null
                ? "no ping of this agent lately"
                : ago(agentNow - Date.parse(lastAckedAt))}
              {lostProbes > 0 && (
                <span class="warn"> {counted(lostProbes, "ping")} without an answer</span>
              )}
            </Fact>
          </>
        )}
        <Fact title="Tags">
          {Object.keys(tags).length === 0 ? "none" : <TagButtons tags={tags} />}
        </Fact>
        {change !== undefined && (
          <Fact title="Changed">
            {shown(change.words)} <small>{ago(now - change.at)}</small>
          </Fact>
        )}
      </dl>
      {advice !== undefined && <CopyableCommand advice={advice} />}
    </section>
  );
}

function Fact({ title, children }: { title: string; children: ComponentChildren }): JSX.Element {
  return (
    <>
      <dt>{title}</dt>
      <dd>{children}</dd>
    </>
  );
}

function namesOf(names: readonly string[]): readonly Part[] {
  return names.flatMap((member, index) => (index === 0 ? [{ member }] : [", ", { member }]));
}

/** Round-trip times since the page was opened, the newest at the right. */
function Curve({ times }: { times: readonly number[] }): JSX.Element | null {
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
      aria-label={`The last ${times.length} round trips, at most ${duration(most)}`}
    >
      <polygon points={`0,${height} ${line} ${width},${height}`} />
      <polyline points={line} />
      <circle cx={width} cy={yOf(times.at(-1) ?? 0)} r={2.5} />
    </svg>
  );
}
