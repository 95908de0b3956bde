import type { JSX } from "preact";
import { useContext, useMemo, useState } from "preact/hooks";
import { filterEntriesByNode, type HistoryEntry } from "../observe/chronicle.js";
import { abridged, ago, clockTime, dayOf, howMany, printable, span } from "./format.js";
import { ClockAhead, memo, useActions, useNow } from "./hooks.js";
import { Sentence, Toggle } from "./inline.js";
import type { PageState } from "./state.js";
import { type DeedWords, describeDeed, type Part, type Tone, type Topic, topics } from "./words.js";

interface TimelineProps {
  readonly happenings: readonly HistoryEntry[];
  readonly members: PageState["members"];
  readonly self: string;
  /** Limits the timeline to entries about this member. */
  readonly about: string | undefined;
}

const atOnce = 80;

/** Lists events and their causes, newest first. */
export const Timeline = memo(function Timeline(props: TimelineProps): JSX.Element {
  const { happenings, members, self, about } = props;
  const { choose } = useActions();
  const clockAhead = useContext(ClockAhead);
  const [topic, setTopic] = useState<Topic>();
  const toggleTopic = (one: Topic) => setTopic(topic === one ? undefined : one);
  const [everyStep, setEveryStep] = useState(false);
  const [most, setMost] = useState(atOnce);
  const now = Math.floor((useNow(5_000) + clockAhead) / 5_000) * 5_000;
  const related = useMemo(() => aboutMember(happenings, about), [happenings, about]);
  const rows = useMemo(() => {
    return related
      .map((happening) => ({ happening, words: describeDeed(happening.deed, self) }))
      .filter(({ words }) => topic === undefined || words.topic === topic)
      .filter(({ words }) => everyStep || topic !== undefined || words.tone !== "quiet")
      .reverse();
  }, [related, topic, everyStep, self]);
  return (
    <section class="card timeline" aria-label="What happened">
      <header>
        <h2>What happened</h2>
        {about !== undefined && (
          <button type="button" class="about" title="Show all" onClick={() => choose(undefined)}>
            {abridged(printable(about), 24)} <span aria-hidden="true">✕</span>
          </button>
        )}
        <label class="steps">
          <input
            type="checkbox"
            checked={everyStep}
            onChange={(event) => setEveryStep(event.currentTarget.checked)}
          />
          every step
        </label>
      </header>
      {related.length > 0 && <ActivityStrip happenings={related} now={now} />}
      <fieldset class="topics">
        <legend class="hidden">What is shown</legend>
        {topics.map((one) => (
          <Toggle key={one} isOn={topic === one} onClick={() => toggleTopic(one)}>
            {one}
          </Toggle>
        ))}
      </fieldset>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the list must be scrollable by keyboard */}
      <ol tabIndex={0} aria-label="What happened, the newest first">
        {rows.slice(0, most).map(({ happening, words }, index) => (
          <Item
            key={happening.seq}
            happening={happening}
            words={words}
            note={updateWords(happening, members, clockAhead)}
            day={dayBefore(rows[index - 1]?.happening, happening)}
          />
        ))}
        {rows.length === 0 && <li class="nothing">Nothing on record.</li>}
        {rows.length > most && (
          <li class="more">
            <button type="button" onClick={() => setMost(most + 4 * atOnce)}>
              Show {Math.min(4 * atOnce, rows.length - most)} older
            </button>
          </li>
        )}
      </ol>
    </section>
  );
});

function aboutMember(
  happenings: readonly HistoryEntry[],
  about: string | undefined,
): readonly HistoryEntry[] {
  if (about === undefined) return happenings;
  // A newer agent may send event kinds that name no member.
  const known = happenings.filter(({ deed }) => "node" in deed || "nodes" in deed);
  return filterEntriesByNode(known, about);
}

/**
 * Returns the change that the page observed for a `member-update` entry, which itself carries no
 * details.
 */
function updateWords(
  { at, deed }: HistoryEntry,
  members: PageState["members"],
  clockAhead: number,
): string {
  if (deed.kind !== "told" || deed.event !== "member-update" || deed.nodes.length !== 1) return "";
  const change = members.get(deed.nodes[0] ?? "")?.change;
  if (change === undefined || Math.abs(change.at + clockAhead - at) > 15_000) return "";
  return change.words;
}

/**
 * Returns the date to show above an entry if it differs from that of the newer entry, or an empty
 * string.
 */
function dayBefore(newer: HistoryEntry | undefined, { at }: HistoryEntry): string {
  const day = dayOf(at);
  return newer !== undefined && dayOf(newer.at) !== day ? day : "";
}

interface ItemProps {
  readonly happening: HistoryEntry;
  readonly words: DeedWords;
  readonly note: string;
  readonly day: string;
}

const Item = memo(function Item(props: ItemProps): JSX.Element {
  const { happening, words, note, day } = props;
  const clockAhead = useContext(ClockAhead);
  const { what, cause, tone } = words;
  const because: readonly Part[] = note === "" ? cause : [note];
  return (
    <>
      {day !== "" && <li class="day">{day}</li>}
      <li class={tone} data-kind={happening.deed.kind}>
        <time
          dateTime={new Date(happening.at).toISOString()}
          title={`${dayOf(happening.at)}, ${ago(Date.now() + clockAhead - happening.at)}`}
        >
          {clockTime(happening.at)}
        </time>
        <p>
          <Sentence parts={what} />
          {because.length > 0 && (
            <small>
              <Sentence parts={because} />
            </small>
          )}
        </p>
      </li>
    </>
  );
});

/** The time ranges of the activity chart: 5 min, 15 min, 1 h, 6 h and 1 d. */
const spans = [5, 15, 60, 360, 1_440].map((minutes) => minutes * 60_000);

/**
 * Returns the shortest time range that covers the whole history, or the longest range if none does.
 */
export function spanOf(happenings: readonly HistoryEntry[], now: number): number {
  const age = now - (happenings[0]?.at ?? now);
  return spans.find((one) => one >= age) ?? (spans.at(-1) as number);
}

/** Counts the entries of the last `range` milliseconds in `count` equal buckets, oldest first. */
export function timeSlotsOf(
  happenings: readonly HistoryEntry[],
  now: number,
  reach: number,
  count: number,
) {
  const width = reach / count;
  // Align the buckets to fixed times, or they would all shift every second.
  const end = (Math.floor(now / width) + 1) * width;
  const slots = Array.from({ length: count }, (_, index) => ({
    from: end - reach + index * width,
    counts: { bad: 0, warn: 0, good: 0, info: 0, quiet: 0 },
    total: 0,
  }));
  for (const { at, deed } of happenings) {
    // Entries newer than `now` go in the last bucket.
    const slot = slots[Math.min(count - 1, Math.floor((at - (end - reach)) / width))];
    if (slot === undefined) continue;
    slot.counts[describeDeed(deed, "").tone] += 1;
    slot.total += 1;
  }
  return slots;
}

const slotCount = 60;
const height = 34;
const tones: readonly Tone[] = ["bad", "warn", "good", "info", "quiet"];

/** A histogram of event activity, newest on the right. `now` is on the agent's clock. */
const ActivityStrip = memo((props: { happenings: readonly HistoryEntry[]; now: number }) => {
  const { happenings, now } = props;
  const reach = spanOf(happenings, now);
  const slots = timeSlotsOf(happenings, now, reach, slotCount);
  const most = Math.max(4, ...slots.map(({ total }) => total));
  return (
    <figure class="activity">
      <svg
        viewBox={`0 0 ${slotCount} ${height}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${howMany(happenings.length, "entry", "entries")} in the last ${span(reach)}`}
      >
        {slots.map(({ from, counts, total }, index) => {
          const x = index + 0.1;
          let y = height;
          return (
            <g key={from}>
              {total > 0 && (
                <title>{`${clockTime(from)}: ${howMany(total, "entry", "entries")}`}</title>
              )}
              <rect class="empty" x={x} y={height - 1} width={0.8} height={1} />
              {tones.map((tone) => {
                if (counts[tone] === 0) return null;
                // Use a square-root scale, so that a thousand joins do not hide a single failure.
                const part = (counts[tone] / total) * Math.sqrt(total / most) * (height - 2);
                const tall = Math.max(part, 2);
                y -= tall;
                return <rect key={tone} class={tone} x={x} y={y} width={0.8} height={tall} />;
              })}
            </g>
          );
        })}
      </svg>
      <figcaption>
        <span>{span(reach)} ago</span>
        <span>now</span>
      </figcaption>
    </figure>
  );
});
