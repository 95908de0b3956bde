import type { JSX } from "preact";
import { useContext, useMemo, useState } from "preact/hooks";
import { type Entry, entriesAbout } from "../observe/chronicle.js";
import { ActivityStrip } from "./activity.js";
import { ago, clockTime, dayOf, shortened, shown } from "./format.js";
import { ClockAhead, memo, useActions, useNow } from "./hooks.js";
import { Sentence } from "./inline.js";
import type { PageState } from "./state.js";
import { type DeedWords, describeDeed, type Part, type Topic, topics } from "./words.js";

interface TimelineProps {
  readonly happenings: readonly Entry[];
  readonly members: PageState["members"];
  readonly self: string;
  /** Only what is about this member; undefined: all. */
  readonly about: string | undefined;
}

const atOnce = 80;

/** What happened and why, the newest first. */
export const Timeline = memo(function Timeline(props: TimelineProps): JSX.Element {
  const { happenings, members, self, about } = props;
  const { choose } = useActions();
  const clockAhead = useContext(ClockAhead);
  const [topic, setTopic] = useState<Topic>();
  const [everyStep, setEveryStep] = useState(false);
  const [most, setMost] = useState(atOnce);
  const now = Math.floor((useNow(5_000) + clockAhead) / 5_000) * 5_000;
  const related = useMemo(
    () => (about === undefined ? happenings : aboutMember(happenings, about)),
    [happenings, about],
  );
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
            {shortened(shown(about), 24)} <span aria-hidden="true">✕</span>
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
          <button
            key={one}
            type="button"
            aria-pressed={topic === one}
            onClick={() => setTopic(topic === one ? undefined : one)}
          >
            {one}
          </button>
        ))}
      </fieldset>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
      <ol tabIndex={0} aria-label="What happened, the newest first">
        {rows.slice(0, most).map(({ happening, words }, index) => (
          <Item
            key={happening.seq}
            happening={happening}
            words={words}
            note={noteOf(happening, members, clockAhead)}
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

function aboutMember(happenings: readonly Entry[], about: string): readonly Entry[] {
  // An agent newer than this page may have deeds that name no member.
  const known = happenings.filter(({ deed }) => "node" in deed || "nodes" in deed);
  return entriesAbout(known, about);
}

/** What was seen to change, where the record says only that something did. */
function noteOf({ at, deed }: Entry, members: PageState["members"], clockAhead: number): string {
  if (deed.kind !== "told" || deed.event !== "member-update" || deed.nodes.length !== 1) return "";
  const change = members.get(deed.nodes[0] ?? "")?.change;
  if (change === undefined || Math.abs(change.at + clockAhead - at) > 15_000) return "";
  return change.words;
}

/** The day, where one ends. */
function dayBefore(newer: Entry | undefined, { at }: Entry): string {
  const day = dayOf(at);
  return newer !== undefined && dayOf(newer.at) !== day ? day : "";
}

interface ItemProps {
  readonly happening: Entry;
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
