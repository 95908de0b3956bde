// biome-ignore-all lint/a11y/useFocusableInteractive: the board handles focus and keyboard input
// biome-ignore-all lint/a11y/useKeyWithClickEvents: the board handles focus and keyboard input
// biome-ignore-all lint/a11y/useSemanticElements: no HTML element matches these option groups

import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import type { MemberInfo } from "../observe/member-info.ts";
import { formatElapsed, formatNumber, pluralize, sanitizeText, truncateMiddle } from "./format.ts";
import { memo, useElementSize, usePageActions } from "./hooks.ts";
import { StatusIcon } from "./inline.tsx";
import {
  type CellDetailLevel,
  chooseCellLayout,
  countNonAliveStatuses,
  groupMembersByTag,
  highlightedStatuses,
  maxDisplayedNameLength,
  sortHighlightedFirst,
} from "./lanes.ts";
import { getFocusedMember } from "./member-focus.ts";
import { type DisplayStatus, getDisplayStatus, getMemberRtt, getMemberTag } from "./members.ts";

interface BoardProps {
  readonly members: readonly MemberInfo[];
  readonly self: string;
  readonly selected: string | undefined;
  /** The tag by which members are grouped. */
  readonly tag: string | undefined;
}

const laneTitleWidth = 124;

/** A grid of all members, with one group (lane) for each value of the grouping tag. */
export const MemberBoard = memo(function MemberBoard(props: BoardProps): JSX.Element {
  const { members, self, selected, tag } = props;
  const { select } = usePageActions();
  const [containerRef, { width }] = useElementSize<HTMLDivElement>();
  const lanes = useMemo(() => groupMembersByTag(members, tag), [members, tag]);
  const titleWidth = tag === undefined || width < 560 ? 0 : laneTitleWidth;
  const availableWidth = Math.max(160, width - 32 - titleWidth);
  const cells = useMemo(() => chooseCellLayout(lanes, availableWidth), [lanes, availableWidth]);

  const onKeyDown = (event: KeyboardEvent) => {
    const options = [
      ...(containerRef.current?.querySelectorAll<HTMLElement>("[data-member]") ?? []),
    ];
    const next = findNeighbour(options, selected ?? getFocusedMember(event), event.key);
    if (next === undefined) return;
    event.preventDefault();
    containerRef.current?.focus({ preventScroll: true });
    next.scrollIntoView({ block: "nearest" });
    select(next.dataset.member ?? "");
  };

  return (
    <div
      ref={containerRef}
      class={`board ${cells.detail}`}
      role="listbox"
      tabIndex={0}
      aria-label="Members (use the arrow keys to select one)"
      aria-activedescendant={selected === undefined ? undefined : "selected-member"}
      style={{ "--cell": `${cells.width}px` }}
      onKeyDown={onKeyDown}
    >
      {width > 0 &&
        lanes.map(({ value, members: laneMembers }) => (
          <div key={value} class="lane" role="group" aria-label={formatLaneName(tag, value)}>
            {tag !== undefined && (
              <div class="title" aria-hidden="true">
                <b class="clip" title={sanitizeText(value)}>
                  {formatLaneName(tag, value)}
                </b>
                <small>{pluralize(laneMembers.length, "member")}</small>
                {countNonAliveStatuses(laneMembers).map(({ status, count }) => (
                  <small key={status} class={status}>
                    {formatNumber(count)} {status}
                  </small>
                ))}
              </div>
            )}
            <div class="cells">
              {(cells.detail === "dot" ? sortHighlightedFirst(laneMembers) : laneMembers).map(
                (member) => (
                  <MemberCell
                    key={member.name}
                    name={member.name}
                    address={member.address}
                    roleTag={getMemberTag(member, "role") ?? ""}
                    status={getDisplayStatus(member)}
                    detail={cells.detail}
                    isSelf={member.name === self}
                    selected={member.name === selected}
                    note={formatCellNote(member, member.name === self)}
                  />
                ),
              )}
            </div>
          </div>
        ))}
    </div>
  );
});

function formatLaneName(tag: string | undefined, value: string): string {
  if (value !== "") return sanitizeText(value);
  return tag === undefined ? "All" : `no ${sanitizeText(tag)}`;
}

function formatCellNote(member: MemberInfo, isSelf: boolean): string {
  const status = getDisplayStatus(member);
  if (status !== "alive") return status;
  if (isSelf) return "this agent";
  const rtt = getMemberRtt(member);
  return rtt === undefined ? "alive" : formatElapsed(rtt);
}

/**
 * Returns the cell that a navigation key moves to. Up and down select the nearest cell in the
 * adjacent row.
 */
function findNeighbour(
  options: readonly HTMLElement[],
  selected: string | undefined,
  key: string,
): HTMLElement | undefined {
  const index = options.findIndex(({ dataset }) => dataset.member === selected);
  const from = options[index];
  if (key === "Home" || (from === undefined && key.startsWith("Arrow"))) return options[0];
  if (key === "Enter") return from;
  if (key === "End") return options.at(-1);
  if (key === "ArrowRight") return options[index + 1];
  if (key === "ArrowLeft") return options[index - 1];
  if ((key !== "ArrowUp" && key !== "ArrowDown") || from === undefined) return undefined;
  const { left, top } = from.getBoundingClientRect();
  const down = key === "ArrowDown" ? 1 : -1;
  const getDistance = (option: HTMLElement) => {
    const rect = option.getBoundingClientRect();
    const rows = (rect.top - top) * down;
    return rows > 2 ? rows * 10_000 + Math.abs(rect.left - left) : Number.POSITIVE_INFINITY;
  };
  const distances = options.map(getDistance);
  const minDistance = Math.min(...distances);
  return minDistance === Number.POSITIVE_INFINITY
    ? undefined
    : options[distances.indexOf(minDistance)];
}

interface CellProps {
  readonly name: string;
  readonly address: string;
  readonly roleTag: string;
  readonly status: DisplayStatus;
  readonly detail: CellDetailLevel;
  readonly isSelf: boolean;
  readonly selected: boolean;
  readonly note: string;
}

const MemberCell = memo(function MemberCell(props: CellProps): JSX.Element {
  const { name, address, roleTag, status, detail, isSelf, selected, note } = props;
  const { select } = usePageActions();
  const caption = [truncateMiddle(sanitizeText(roleTag), maxDisplayedNameLength), note]
    .filter(Boolean)
    .join(" · ");
  const isDot = detail === "dot" && !highlightedStatuses.includes(status);
  return (
    <div
      id={selected ? "selected-member" : undefined}
      role="option"
      aria-selected={selected}
      aria-label={`${sanitizeText(name)}, ${status}`}
      title={`${sanitizeText(name)} · ${caption} · ${address}`}
      class={`cell ${status}${isDot ? " dot" : ""}${isSelf ? " self" : ""}`}
      data-member={name}
      data-status={status}
      onClick={() => select(name)}
    >
      {!isDot && (detail !== "small" || status !== "alive") && <StatusIcon status={status} />}
      {!isDot && (
        <span class="clip">{truncateMiddle(sanitizeText(name), maxDisplayedNameLength)}</span>
      )}
      {detail === "full" && <small class="clip">{caption}</small>}
      {detail === "full" && <small class="clip address">{address}</small>}
    </div>
  );
});
