import type { JSX, RefObject } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { MemberInfo, SelfInfo } from "../observe/member-info.js";
import { Board } from "./board.js";
import { CopyableCommand, joinAdvice } from "./commands.js";
import { howMany, printable, thousands } from "./format.js";
import { useNarrow } from "./hooks.js";
import { StandingIcon, Toggle } from "./inline.js";
import { arrangingTags } from "./lanes.js";
import { MemberList } from "./member-list.js";
import {
  countStandings,
  everyone,
  isNarrow,
  type Search,
  type ShownStatus,
  searchTest,
  standings,
} from "./members.js";

interface MembersProps {
  readonly members: readonly MemberInfo[];
  readonly self: SelfInfo;
  readonly chosen: string | undefined;
  readonly search: Search;
  /** Ref of the search input. */
  readonly box: RefObject<HTMLInputElement | null>;
  readonly onSearch: (search: Search) => void;
}

const views = { board: "Groups", list: "List" } as const;

/** Shows the members as a grouped board or as a list. */
export function MembersCard(props: MembersProps): JSX.Element {
  const { members, self, chosen, search, box, onSearch } = props;
  const isPhone = useNarrow();
  const [wanted, setView] = useState<keyof typeof views>();
  const view = wanted ?? (isPhone ? "list" : "board");
  const [wantedTag, setTag] = useState("role");
  const tags = useMemo(() => arrangingTags(members), [members]);
  const tag = tags.includes(wantedTag) ? wantedTag : undefined;
  const found = useMemo(
    () => (isNarrow(search) ? members.filter(searchTest(search)) : members),
    [members, search],
  );
  const counts = countStandings(members);
  const toggle = (standing: ShownStatus) => {
    const others = search.standings.filter((one) => one !== standing);
    const isOn = others.length < search.standings.length;
    onSearch({ ...search, standings: isOn ? others : [...others, standing] });
  };
  return (
    <section class="card members" aria-label="Members">
      <header>
        <h2>{howMany(members.length, "member")}</h2>
        <fieldset class="counts" aria-label="Show members by status">
          {standings
            .filter((standing) => standing !== "alive" && counts[standing] > 0)
            .map((standing) => (
              <Toggle
                key={standing}
                class={standing}
                isOn={search.standings.includes(standing)}
                data-count={standing}
                onClick={() => toggle(standing)}
              >
                <StandingIcon standing={standing} />
                {thousands(counts[standing])} {standing}
              </Toggle>
            ))}
        </fieldset>
        <div class="tools">
          <input
            ref={box}
            type="search"
            placeholder="Search, or role=web"
            aria-label="Search members by name, address or tag"
            aria-keyshortcuts="/"
            value={search.text}
            onInput={(event) => onSearch({ ...search, text: event.currentTarget.value })}
          />
          {view === "board" && tags.length > 0 && (
            <select
              aria-label="Group members by"
              value={tag ?? ""}
              onChange={(event) => setTag(event.currentTarget.value)}
            >
              <option value="">by name</option>
              {tags.map((one) => (
                <option key={one} value={one}>
                  by {printable(one)}
                </option>
              ))}
            </select>
          )}
          <fieldset class="choice" aria-label="View">
            {(["board", "list"] as const).map((one) => (
              <Toggle key={one} isOn={view === one} onClick={() => setView(one)}>
                {views[one]}
              </Toggle>
            ))}
          </fieldset>
        </div>
      </header>
      {found !== members && (
        <p class="found">
          {thousands(found.length)} of {howMany(members.length, "member")}
          <button type="button" class="quiet" onClick={() => onSearch(everyone)}>
            Show all
          </button>
        </p>
      )}
      {view === "board" ? (
        <Board members={found} self={self.name} chosen={chosen} tag={tag} />
      ) : (
        <MemberList members={found} self={self.name} chosen={chosen} isPhone={isPhone} />
      )}
      {found.length === 0 && <p class="nothing">No member fits.</p>}
      {members.length - counts.left === 1 && (
        <div class="join">
          <h3>Let a second member join</h3>
          <CopyableCommand advice={joinAdvice(self)} />
        </div>
      )}
    </section>
  );
}
