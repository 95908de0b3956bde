import { type JSX, render } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { BalancerCard } from "./balancer.js";
import { Bar } from "./bar.js";
import { PageFeed } from "./feed.js";
import { printable } from "./format.js";
import { ClockAhead, ReaderActions, useNarrow } from "./hooks.js";
import { Legend } from "./legend.js";
import { MemberDetails } from "./member-details.js";
import { everyone, type Search, standingOf } from "./members.js";
import { MembersCard } from "./members-card.js";
import { findingsOf, Overview } from "./overview.js";
import type { PageState } from "./state.js";
import { Timeline } from "./timeline.js";
import { plainText } from "./words.js";

function App({ state, onRetry }: { state: PageState; onRetry: () => void }): JSX.Element {
  const [chosen, choose] = useState<string>();
  const [search, setSearch] = useState<Search>(everyone);
  const [legend, setLegend] = useState(false);
  const box = useRef<HTMLInputElement>(null);
  const isPhone = useNarrow();

  const { self, lb, connection, happenings, members: watched } = state;
  const members = useMemo(() => Array.from(watched.values(), ({ info }) => info), [watched]);
  const [first] = findingsOf(state, members);
  const headline = printable(plainText(first?.parts ?? []));
  const member = chosen === undefined ? undefined : watched.get(chosen);
  const searchFor = (text: string) => setSearch({ text, standings: [] });
  const actions = useMemo(() => ({ choose, searchFor }), []);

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
  useLayoutEffect(() => {
    addEventListener("keydown", onKeyDown);
    return () => removeEventListener("keydown", onKeyDown);
  });

  const name = printable(self?.name ?? "");
  const isWell = first?.tone === "good";
  useEffect(() => {
    if (name !== "") document.title = `${isWell ? "" : `${headline} · `}${name} · gossipd`;
  }, [name, isWell, headline]);

  const balancers = lb?.balancers.map((balancer) => (
    <BalancerCard key={balancer.name} balancer={balancer} chosen={chosen} />
  ));
  return (
    <ReaderActions value={actions}>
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
          <Overview state={state} self={self} members={members} />
          <div class="now">
            {!isPhone && balancers}
            <MembersCard
              members={members}
              self={self}
              chosen={chosen}
              search={search}
              box={box}
              onSearch={setSearch}
            />
            {isPhone && balancers}
          </div>
          <div class="past">
            {member !== undefined && <MemberDetails member={member} self={self} />}
            <Timeline happenings={happenings} members={watched} self={self.name} about={chosen} />
          </div>
        </main>
      )}
      <p class="hidden" role="status">
        {headline}
      </p>
      <p class="hidden" role="status">
        {member !== undefined && `${printable(member.info.name)}, ${standingOf(member.info)}`}
      </p>
      {legend && <Legend onClose={() => setLegend(false)} />}
    </ReaderActions>
  );
}

const place = document.getElementById("page");
if (place !== null) {
  place.replaceChildren();
  const feed = new PageFeed((state) => {
    const app = <App state={state} onRetry={feed.retry} />;
    render(<ClockAhead value={state.clockAhead}>{app}</ClockAhead>, place);
  });
  void feed.run();
}
