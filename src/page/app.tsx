import type { JSX } from "preact";
import { useCallback, useEffect, useMemo, useRef, useState } from "preact/hooks";
import { Balancers } from "./balancers.js";
import { Bar } from "./bar.js";
import { shown } from "./format.js";
import { useNarrow } from "./hooks.js";
import { Legend } from "./legend.js";
import { MemberDetails } from "./member-details.js";
import { MembersCard } from "./members-card.js";
import { Overview } from "./overview.js";
import { everyone, type Search } from "./search.js";
import { standingOf } from "./standing.js";
import type { PageState, Store } from "./state.js";
import { Timeline } from "./timeline.js";
import { findingsOf } from "./troubles.js";
import { plain } from "./words.js";

export function App({ store, onRetry }: { store: Store; onRetry: () => void }): JSX.Element {
  const [state, setState] = useState<PageState>(store.state);
  useEffect(() => store.listen(() => setState(store.state)), [store]);
  const [chosen, choose] = useState<string>();
  const [search, setSearch] = useState<Search>(everyone);
  const [legend, setLegend] = useState(false);
  const box = useRef<HTMLInputElement>(null);
  const isPhone = useNarrow();

  const { self, lb, connection, clockAhead } = state;
  const members = useMemo(() => [...state.members.values()], [state.members]);
  const [first] = findingsOf(state, members);
  const headline = shown(plain(first?.parts ?? []));
  const member = chosen === undefined ? undefined : state.members.get(chosen);
  const searchTag = useCallback((text: string) => setSearch({ text, standings: [] }), []);

  const onKeyDown = (event: KeyboardEvent) => {
    if (event.ctrlKey || event.metaKey || event.altKey || legend) return;
    const typing = event.target instanceof HTMLInputElement && event.target.type !== "checkbox";
    if (event.key === "Escape") {
      if (typing) box.current?.blur();
      if (chosen !== undefined && !typing) choose(undefined);
      else setSearch(everyone);
    } else if (!typing && event.key === "/") {
      event.preventDefault();
      box.current?.focus();
      box.current?.select();
    } else if (!typing && event.key === "?") {
      setLegend(true);
    }
  };
  const keys = useRef(onKeyDown);
  keys.current = onKeyDown;
  useEffect(() => {
    const listener = (event: KeyboardEvent) => keys.current(event);
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);

  const name = shown(self?.name ?? "");
  const isWell = first?.tone === "good";
  useEffect(() => {
    if (name !== "") document.title = `${isWell ? "" : `${headline} · `}${name} · gossipd`;
  }, [name, isWell, headline]);

  const balancers = lb !== undefined && (
    <Balancers lb={lb} chosen={chosen} clockAhead={clockAhead} onChoose={choose} />
  );
  return (
    <>
      <Bar
        name={self?.name}
        connection={connection}
        onRetry={onRetry}
        onLegend={() => setLegend(true)}
      />
      {self === undefined ? (
        <main class="waiting">
          <p>
            {connection.kind === "lost"
              ? `The agent does not answer: ${connection.reason}.`
              : "Asking the agent…"}
          </p>
        </main>
      ) : (
        <main class={connection.kind === "lost" ? "stale" : ""}>
          <Overview state={state} self={self} members={members} onChoose={choose} />
          <div class="now">
            {!isPhone && balancers}
            <MembersCard
              members={members}
              self={self}
              chosen={chosen}
              clockAhead={clockAhead}
              search={search}
              box={box}
              onSearch={setSearch}
              onTag={searchTag}
              onChoose={choose}
            />
            {isPhone && balancers}
          </div>
          <div class="past">
            {member !== undefined && (
              <MemberDetails
                member={member}
                self={self}
                times={state.times.get(member.name) ?? []}
                change={state.changes.get(member.name)}
                clockAhead={clockAhead}
                onChoose={choose}
                onTag={searchTag}
              />
            )}
            <Timeline
              happenings={state.happenings}
              changes={state.changes}
              self={self.name}
              about={chosen}
              clockAhead={clockAhead}
              onChoose={choose}
            />
          </div>
        </main>
      )}
      <p class="hidden" role="status">
        {headline}
      </p>
      <p class="hidden" role="status">
        {member !== undefined && `${shown(member.name)}, ${standingOf(member)}`}
      </p>
      {legend && <Legend onClose={() => setLegend(false)} />}
    </>
  );
}
