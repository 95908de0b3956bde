import type { JSX, RefObject } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { LocalAgentInfo, MemberInfo } from "../observe/member-info.ts";
import { MemberBoard } from "./board.tsx";
import { CopyableCommand, suggestJoinCommand } from "./commands.tsx";
import { formatNumber, pluralize, sanitizeText } from "./format.ts";
import { useIsNarrowViewport, usePageActions } from "./hooks.ts";
import { StatusIcon, ToggleButton } from "./inline.tsx";
import { countNonAliveStatuses, findGroupingTags, groupMembersByTag } from "./lanes.ts";
import { findMemberView } from "./member-focus.ts";
import { MemberList } from "./member-list.tsx";
import {
  createSearchFilter,
  emptyMemberSearch,
  isSearchActive,
  type MemberSearch,
} from "./member-search.ts";
import {
  countByDisplayStatus,
  type DisplayStatus,
  isUndrained,
  type SortOrder,
  sortMembers,
} from "./members.ts";

interface MembersProps {
  readonly members: readonly MemberInfo[];
  readonly self: LocalAgentInfo;
  readonly selected: string | undefined;
  readonly search: MemberSearch;
  /** Ref of the search input. */
  readonly searchInputRef: RefObject<HTMLInputElement | null>;
  readonly onSearch: (search: MemberSearch) => void;
}

const views = { board: "Groups", list: "List" } as const;

/** Shows the members as a grouped board or as a list. */
export function MembersCard(props: MembersProps): JSX.Element {
  const { members, self, selected, search, searchInputRef, onSearch } = props;
  const { select } = usePageActions();
  const [sorting, setSorting] = useState<SortOrder>({ column: "status", descending: false });
  const isPhone = useIsNarrowViewport();
  const [preferredView, setView] = useState<keyof typeof views>();
  const view = preferredView ?? (isPhone ? "list" : "board");
  const [preferredTag, setTag] = useState("role");
  const tags = useMemo(() => findGroupingTags(members), [members]);
  const tag = tags.includes(preferredTag) ? preferredTag : undefined;
  const matches = useMemo(
    () => (isSearchActive(search) ? members.filter(createSearchFilter(search)) : members),
    [members, search],
  );
  const counts = countByDisplayStatus(members);
  const toggle = (status: DisplayStatus) => {
    const remaining = search.statuses.filter((option) => option !== status);
    const isOn = remaining.length < search.statuses.length;
    onSearch({ ...search, statuses: isOn ? remaining : [...remaining, status] });
  };
  const onSearchKeyDown = (event: KeyboardEvent) => {
    if (event.isComposing || !["Enter", "ArrowDown", "ArrowUp"].includes(event.key)) return;
    const results =
      view === "board"
        ? groupMembersByTag(matches, tag).flatMap((lane) => lane.members)
        : sortMembers(matches, sorting);
    const named = results.find(({ name }) => name === search.text.trim());
    const result = named ?? results.at(event.key === "ArrowUp" ? -1 : 0);
    if (result === undefined) return;
    event.preventDefault();
    select(result.name);
    // The view handles the next arrow keys.
    findMemberView()?.focus();
  };
  return (
    <section class="card members" aria-label="Members">
      <header>
        <h2>{pluralize(members.length, "member")}</h2>
        <fieldset class="counts" aria-label="Filter members by status">
          {countNonAliveStatuses(members, search.statuses).map(({ status, count }) => (
            <ToggleButton
              key={status}
              class={status}
              isOn={search.statuses.includes(status)}
              data-count={status}
              onClick={() => toggle(status)}
            >
              <StatusIcon status={status} />
              {formatNumber(count)} {status}
            </ToggleButton>
          ))}
        </fieldset>
        <div class="tools">
          <input
            ref={searchInputRef}
            type="search"
            placeholder="Search members"
            aria-label="Search members by name, address or tag"
            aria-keyshortcuts="/"
            autocapitalize="none"
            value={search.text}
            onKeyDown={onSearchKeyDown}
            onInput={(event) => onSearch({ ...search, text: event.currentTarget.value })}
          />
          {view === "board" && tags.length > 0 && (
            <select
              aria-label="Group members by"
              value={tag ?? ""}
              onChange={(event) => setTag(event.currentTarget.value)}
            >
              <option value="">ungrouped</option>
              {tags.map((option) => (
                <option key={option} value={option}>
                  by {sanitizeText(option)}
                </option>
              ))}
            </select>
          )}
          <fieldset class="choice" aria-label="View">
            {(["board", "list"] as const).map((option) => (
              <ToggleButton key={option} isOn={view === option} onClick={() => setView(option)}>
                {views[option]}
              </ToggleButton>
            ))}
          </fieldset>
        </div>
      </header>
      {matches !== members && (
        <p class="match-count">
          {formatNumber(matches.length)} of {pluralize(members.length, "member")}
          <button type="button" class="quiet" onClick={() => onSearch(emptyMemberSearch)}>
            Show all
          </button>
        </p>
      )}
      {view === "board" ? (
        <MemberBoard members={matches} self={self.name} selected={selected} tag={tag} />
      ) : (
        <MemberList
          members={matches}
          self={self.name}
          selected={selected}
          isPhone={isPhone}
          sorting={sorting}
          onSort={setSorting}
        />
      )}
      {matches.length === 0 && <p class="empty-note">No members match the search.</p>}
      {members.length - counts.left === 1 && !members.some(isUndrained) && (
        <div class="join">
          <h3>Add a second member</h3>
          <CopyableCommand suggestion={suggestJoinCommand(self)} />
        </div>
      )}
    </section>
  );
}
