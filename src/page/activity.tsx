import type { Entry } from "../observe/chronicle.js";
import { clockTime, counted, span as spanWords } from "./format.js";
import { memo } from "./hooks.js";
import { describeDeed, type Tone } from "./words.js";

/** What happened in one part of the time that a strip shows. */
export interface TimeSlot {
  readonly from: number;
  readonly counts: Readonly<Record<Tone, number>>;
  readonly total: number;
}

/** Spans that read well: 5 min, 15 min, 1 h, 6 h, 1 d. */
const spans = [5, 15, 60, 360, 1_440].map((minutes) => minutes * 60_000);

/** The shortest span that holds all that is on record, or the longest there is. */
export function spanOf(happenings: readonly Entry[], now: number): number {
  const age = now - (happenings[0]?.at ?? now);
  return spans.find((span) => span >= age) ?? (spans.at(-1) as number);
}

/** The last `span` milliseconds in `count` equal parts, the oldest first. */
export function slotsOf(
  happenings: readonly Entry[],
  now: number,
  span: number,
  count: number,
): readonly TimeSlot[] {
  const width = span / count;
  // Slots begin at fixed times, or all of them would change with every second.
  const end = (Math.floor(now / width) + 1) * width;
  const slots = Array.from({ length: count }, (_, index) => ({
    from: end - span + index * width,
    counts: { bad: 0, warn: 0, good: 0, info: 0, quiet: 0 },
    total: 0,
  }));
  for (const { at, deed } of happenings) {
    // What came since `now` belongs to the newest.
    const slot = slots[Math.min(count - 1, Math.floor((at - (end - span)) / width))];
    if (slot === undefined) continue;
    slot.counts[describeDeed(deed, "").tone] += 1;
    slot.total += 1;
  }
  return slots;
}

const slotCount = 60;
const height = 34;
const tones: readonly Tone[] = ["bad", "warn", "good", "info", "quiet"];

/** How much happened when, the newest at the right. `now`: by the agent's clock. */
export const ActivityStrip = memo((props: { happenings: readonly Entry[]; now: number }) => {
  const { happenings, now } = props;
  const span = spanOf(happenings, now);
  const slots = slotsOf(happenings, now, span, slotCount);
  const most = Math.max(4, ...slots.map(({ total }) => total));
  return (
    <figure class="activity">
      <svg
        viewBox={`0 0 ${slotCount} ${height}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${counted(happenings.length, "entry", "entries")} in the last ${spanWords(span)}`}
      >
        {slots.map(({ from, counts, total }, index) => {
          const x = index + 0.1;
          let y = height;
          return (
            <g key={from}>
              {total > 0 && (
                <title>{`${clockTime(from)}: ${counted(total, "entry", "entries")}`}</title>
              )}
              <rect class="empty" x={x} y={height - 1} width={0.8} height={1} />
              {tones.map((tone) => {
                if (counts[tone] === 0) return null;
                // Square roots, or a thousand joins would leave nothing to see of one failure.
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
        <span>{spanWords(span)} ago</span>
        <span>now</span>
      </figcaption>
    </figure>
  );
});
