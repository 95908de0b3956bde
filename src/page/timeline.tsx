import type { JSX } from "preact";
import { useContext, useMemo, useState } from "preact/hooks";
import { type EventHistoryEntry, filterHistoryByNode } from "../observe/event-history.ts";
import {
  describeAgentEvent,
  type EventDescription,
  type TimelineCategory,
  type TimelineSeverity,
  timelineCategories,
} from "./descriptions.ts";
import {
  formatClockTime,
  formatCoarseDuration,
  formatLocalDate,
  formatTimeAgo,
  pluralize,
  sanitizeText,
  truncateMiddle,
} from "./format.ts";
import { AgentClockContext, memo, useAgentNow, usePageActions } from "./hooks.ts";
import { TextWithMemberLinks, ToggleButton } from "./inline.tsx";

interface TimelineProps {
  readonly history: readonly EventHistoryEntry[];
  readonly self: string;
  /** Limits the timeline to entries about this member. */
  readonly memberName: string | undefined;
}

const pageSize = 80;

/** Lists events and their causes, newest first. */
export const EventTimeline = memo(function EventTimeline(props: TimelineProps): JSX.Element {
  const { history, self, memberName } = props;
  const { select } = usePageActions();
  const [topic, setTopic] = useState<TimelineCategory>();
  const toggleTopic = (clicked: TimelineCategory) =>
    setTopic(topic === clicked ? undefined : clicked);
  const [showAll, setShowAll] = useState(false);
  const [rowLimit, setRowLimit] = useState(pageSize);
  const now = Math.floor(useAgentNow(5_000) / 5_000) * 5_000;
  const related = useMemo(() => filterByMember(history, memberName), [history, memberName]);
  const rows = useMemo(() => {
    return related
      .map((entry) => ({ entry, description: describeAgentEvent(entry.deed, self) }))
      .filter(({ description }) => topic === undefined || description.topic === topic)
      .filter(({ description }) => showAll || topic !== undefined || description.tone !== "quiet")
      .reverse();
  }, [related, topic, showAll, self]);
  return (
    <section class="card timeline" aria-label="Events">
      <header>
        <h2>Events</h2>
        {memberName !== undefined && (
          <button
            type="button"
            class="about"
            title="Show events for all members"
            onClick={() => select(undefined)}
          >
            {truncateMiddle(sanitizeText(memberName), 24)} <span aria-hidden="true">✕</span>
          </button>
        )}
        <label class="steps">
          <input
            type="checkbox"
            checked={showAll}
            onChange={(event) => setShowAll(event.currentTarget.checked)}
          />
          Verbose
        </label>
      </header>
      {related.length > 0 && <ActivityStrip history={related} now={now} />}
      <fieldset class="topics">
        <legend class="hidden">Filter events by topic</legend>
        {timelineCategories.map((option) => (
          <ToggleButton key={option} isOn={topic === option} onClick={() => toggleTopic(option)}>
            {option}
          </ToggleButton>
        ))}
      </fieldset>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the list must be scrollable by keyboard */}
      <ol tabIndex={0} aria-label="Events, newest first">
        {rows.slice(0, rowLimit).map(({ entry, description }, index) => (
          <TimelineItem
            key={entry.seq}
            entry={entry}
            description={description}
            age={formatTimeAgo(now - entry.at)}
            day={getDaySeparator(rows[index - 1]?.entry, entry)}
          />
        ))}
        {rows.length === 0 && <li class="empty-note">No events.</li>}
        {rows.length > rowLimit && (
          <li class="more">
            <button type="button" onClick={() => setRowLimit(rowLimit + 4 * pageSize)}>
              Show {Math.min(4 * pageSize, rows.length - rowLimit)} older
            </button>
          </li>
        )}
      </ol>
    </section>
  );
});

function filterByMember(
  history: readonly EventHistoryEntry[],
  memberName: string | undefined,
): readonly EventHistoryEntry[] {
  if (memberName === undefined) return history;
  // A newer agent may send event kinds that name no member.
  const known = history.filter(({ deed: event }) => "node" in event || "nodes" in event);
  return filterHistoryByNode(known, memberName);
}

/**
 * Returns the date to show above an entry if it differs from the date of the `newer` entry.
 * Otherwise returns an empty string.
 */
function getDaySeparator(newer: EventHistoryEntry | undefined, { at }: EventHistoryEntry): string {
  const day = formatLocalDate(at);
  return newer !== undefined && formatLocalDate(newer.at) !== day ? day : "";
}

interface TimelineItemProps {
  readonly entry: EventHistoryEntry;
  readonly description: EventDescription;
  readonly day: string;
  readonly age: string;
}

const TimelineItem = memo(function TimelineItem(props: TimelineItemProps): JSX.Element {
  const { entry, description, day, age } = props;
  const { summary, cause, tone } = description;
  return (
    <>
      {day !== "" && <li class="day">{day}</li>}
      <li class={tone} data-kind={entry.deed.kind}>
        <time
          dateTime={new Date(entry.at).toISOString()}
          title={`${formatLocalDate(entry.at)}, ${age}`}
        >
          {formatClockTime(entry.at)}
        </time>
        <p>
          <TextWithMemberLinks parts={summary} />
          {cause.length > 0 && (
            <small>
              <TextWithMemberLinks parts={cause} />
            </small>
          )}
        </p>
      </li>
    </>
  );
});

/** The time ranges of the activity chart: 5 min, 15 min, 1 h, 6 h and 1 d. */
const timeRanges = [5, 15, 60, 360, 1_440].map((minutes) => minutes * 60_000);

/**
 * Returns the shortest time range that covers the whole history, or the longest range if none does.
 */
export function chooseTimeRange(history: readonly EventHistoryEntry[], now: number): number {
  const age = now - (history[0]?.at ?? now);
  return timeRanges.find((range) => range >= age) ?? (timeRanges.at(-1) as number);
}

/** Counts the entries of the last `range` milliseconds in `count` equal buckets, oldest first. */
export function bucketByTime(
  history: readonly EventHistoryEntry[],
  now: number,
  range: number,
  count: number,
) {
  const width = range / count;
  // Align the buckets to multiples of their width, so that their boundaries do not shift as `now`
  // advances.
  const end = (Math.floor(now / width) + 1) * width;
  const slots = Array.from({ length: count }, (_, index) => ({
    from: end - range + index * width,
    counts: { bad: 0, warn: 0, good: 0, info: 0, quiet: 0 },
    total: 0,
  }));
  for (const { at, deed: event } of history) {
    // Entries newer than `now` go in the last bucket.
    const slot = slots[Math.min(count - 1, Math.floor((at - (end - range)) / width))];
    if (slot === undefined) continue;
    slot.counts[describeAgentEvent(event, "").tone] += 1;
    slot.total += 1;
  }
  return slots;
}

const slotCount = 60;
const height = 34;
const tones: readonly TimelineSeverity[] = ["bad", "warn", "good", "info", "quiet"];

/** A histogram of event activity, newest on the right. `now` is on the agent's clock. */
const ActivityStrip = memo((props: { history: readonly EventHistoryEntry[]; now: number }) => {
  const { history, now } = props;
  const range = chooseTimeRange(history, now);
  const slots = bucketByTime(history, now, range, slotCount);
  const isStale = useContext(AgentClockContext).stoppedAt !== undefined;
  const shown = slots.reduce((sum, { total }) => sum + total, 0);
  const maxTotal = Math.max(4, ...slots.map(({ total }) => total));
  return (
    <figure class="activity">
      <svg
        viewBox={`0 0 ${slotCount} ${height}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${pluralize(shown, "event")} in the last ${formatCoarseDuration(range)}`}
      >
        {slots.map(({ from, counts, total }, index) => {
          const x = index + 0.1;
          let y = height;
          return (
            <g key={from}>
              {total > 0 && (
                <title>{`${formatClockTime(from)}: ${pluralize(total, "event")}`}</title>
              )}
              <rect class="empty" x={x} y={height - 1} width={0.8} height={1} />
              {tones.map((tone) => {
                if (counts[tone] === 0) return null;
                // Use a square-root scale, so that a thousand joins do not hide a single failure.
                const part = (counts[tone] / total) * Math.sqrt(total / maxTotal) * (height - 2);
                const barHeight = Math.max(part, 2);
                y -= barHeight;
                return <rect key={tone} class={tone} x={x} y={y} width={0.8} height={barHeight} />;
              })}
            </g>
          );
        })}
      </svg>
      <figcaption>
        <span>{isStale ? formatClockTime(now - range) : `${formatCoarseDuration(range)} ago`}</span>
        <span>{isStale ? formatClockTime(now) : "now"}</span>
      </figcaption>
    </figure>
  );
});
