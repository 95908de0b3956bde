import type { ComponentChildren, JSX } from "preact";
import { useMemo } from "preact/hooks";
import type { EventHistoryEntry } from "../observe/event-history.ts";
import type { LocalAgentInfo } from "../observe/member-info.ts";
import { CopyableCommand, suggestWhyCommand } from "./commands.tsx";
import type { SentencePart } from "./descriptions.ts";
import {
  formatCoarseDuration,
  formatElapsed,
  formatTimeAgo,
  pluralize,
  sanitizeText,
} from "./format.ts";
import { useAgentNow } from "./hooks.ts";
import { StatusIcon, TagButtons, TextWithMemberLinks } from "./inline.tsx";
import type { DisplayStatus } from "./members.ts";
import type { TrackedMember } from "./state.ts";

const [width, height] = [120, 28];

/** Shows everything that the agent knows about one member. */
export function MemberDetails(props: {
  member: TrackedMember;
  status: DisplayStatus;
  self: LocalAgentInfo;
  history: readonly EventHistoryEntry[];
  onClose: () => void;
}): JSX.Element {
  const { history, onClose, self, status } = props;
  const { info: member, rttSamples } = props.member;
  const now = useAgentNow();
  const { name, address, tags, rttMillis, lastRttMillis, lastAckedAt, lostProbes } = member;
  const { suspectedBy, suspectedSince } = member;
  const change = useMemo(() => findLastChange(history, name), [history, name]);
  const isGone = status === "failed" || status === "left";
  const isSelf = name === self.name;
  const suggestion = isSelf ? undefined : suggestWhyCommand(self, name);
  return (
    <section class="card details" aria-label={`Member ${sanitizeText(name)}`} data-details={name}>
      <header>
        <h2>
          <StatusIcon status={status} />
          <span>{sanitizeText(name)}</span>
        </h2>
        <button
          type="button"
          class="quiet"
          aria-label="Close"
          title="Close (Esc)"
          onClick={onClose}
        >
          ✕
        </button>
      </header>
      <dl>
        <Term title="Status">
          <span class={`status ${status}`}>{status}</span>
          {suspectedBy.length > 0 && (
            <>
              {" by "}
              <TextWithMemberLinks parts={toCommaList(suspectedBy)} />
              {suspectedSince !== null &&
                ` for ${formatCoarseDuration(now - Date.parse(suspectedSince))}`}
            </>
          )}
        </Term>
        <Term title="Address">
          <code>{address}</code>
        </Term>
        {isSelf ? (
          <Term title="Local health">
            {self.health === 0 ? "good" : `degraded (score ${self.health})`}
          </Term>
        ) : (
          <>
            <Term title={isGone ? "Last RTT" : "RTT"}>
              {lastRttMillis === null ? "no recent measurement" : formatElapsed(lastRttMillis)}
              {rttMillis !== null && <small> estimated {formatElapsed(rttMillis)}</small>}
              <RttSparkline rttSamples={rttSamples} />
            </Term>
            <Term title="Last ack">
              {lastAckedAt === null
                ? "none recently"
                : formatTimeAgo(now - Date.parse(lastAckedAt))}
              {lostProbes > 0 && (
                <span class="warn"> ({pluralize(lostProbes, "failed probe")})</span>
              )}
            </Term>
          </>
        )}
        <Term title="Tags">
          {Object.keys(tags).length === 0 ? "none" : <TagButtons tags={tags} />}
        </Term>
        {change !== undefined && (
          <Term title="Last change">
            {sanitizeText(change.description)} <small>{formatTimeAgo(now - change.at)}</small>
          </Term>
        )}
      </dl>
      {suggestion !== undefined && <CopyableCommand suggestion={suggestion} />}
    </section>
  );
}

/** Returns the last change of a member's tags or address since it has joined, if it is recorded. */
export function findLastChange(
  history: readonly EventHistoryEntry[],
  name: string,
): { readonly at: number; readonly description: string } | undefined {
  for (const { at, deed: event } of history.toReversed()) {
    if (event.kind === "appeared" && event.node === name) return undefined;
    if (event.kind === "moved" && event.node === name)
      return { at, description: `${event.from} → ${event.to}` };
    if (event.kind !== "told" || event.event !== "member-update") continue;
    const description = event.changes?.[event.nodes.indexOf(name)];
    if (description) return { at, description };
    // An update whose list is truncated may have changed the member too.
    if (event.count > event.nodes.length) return undefined;
  }
  return undefined;
}

function Term({ title, children }: { title: string; children: ComponentChildren }): JSX.Element {
  return (
    <>
      <dt>{title}</dt>
      <dd>{children}</dd>
    </>
  );
}

function toCommaList(names: readonly string[]): readonly SentencePart[] {
  return names.flatMap((member, index) => (index === 0 ? [{ member }] : [", ", { member }]));
}

/** Plots the RTT samples collected since the page was opened, newest on the right. */
function RttSparkline({ rttSamples }: { rttSamples: readonly number[] }): JSX.Element | null {
  if (rttSamples.length < 2) return null;
  const maxRtt = Math.max(...rttSamples);
  const step = width / (rttSamples.length - 1);
  const toY = (time: number): number => height - 3 - (time / maxRtt) * (height - 8);
  const line = rttSamples
    .map((time, index) => `${(index * step).toFixed(1)},${toY(time).toFixed(1)}`)
    .join(" ");
  return (
    <svg
      class="curve"
      width={width + 6}
      height={height}
      viewBox={`-3 0 ${width + 6} ${height}`}
      role="img"
      aria-label={`Last ${rttSamples.length} round-trip times, maximum ${formatElapsed(maxRtt)}`}
    >
      <polygon points={`0,${height} ${line} ${width},${height}`} />
      <polyline points={line} />
      <circle cx={width} cy={toY(rttSamples.at(-1) ?? 0)} r={2.5} />
    </svg>
  );
}
