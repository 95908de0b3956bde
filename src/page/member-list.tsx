// biome-ignore-all lint/a11y/useSemanticElements: the table is virtualised, with positioned rows
// biome-ignore-all lint/a11y/useFocusableInteractive: the row group handles focus and keys
// biome-ignore-all lint/a11y/noNoninteractiveTabindex: the row group handles focus and keys
// biome-ignore-all lint/a11y/useKeyWithClickEvents: the row group handles focus and keys

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import type { MemberInfo } from "../observe/member-info.ts";
import { formatElapsed, formatTimeAgo, sanitizeText } from "./format.ts";
import { memo, useAgentNow, useElementSize, usePageActions } from "./hooks.ts";
import { StatusIcon, TagButtons } from "./inline.tsx";
import { getFocusedMember } from "./member-focus.ts";
import {
  getDisplayStatus,
  getMemberRtt,
  type SortColumn,
  type SortOrder,
  sortMembers,
} from "./members.ts";

interface ListProps {
  readonly members: readonly MemberInfo[];
  readonly self: string;
  readonly selected: string | undefined;
  /** Whether to use the phone layout, in which each member takes two lines. */
  readonly isPhone: boolean;
  readonly sorting: SortOrder;
  readonly onSort: (sorting: SortOrder) => void;
}

const rowHeights = { wide: 36, phone: 56 } as const;

/**
 * Number of extra rows rendered above and below the viewport, so that fast scrolling shows no gaps.
 */
const overscanRows = 4;

const columns: readonly { readonly column: SortColumn; readonly title: string }[] = [
  { column: "name", title: "Member" },
  { column: "status", title: "Status" },
  { column: "role", title: "Role" },
  { column: "address", title: "Address" },
  { column: "rtt", title: "RTT" },
  { column: "last-ack", title: "Last ack" },
];

const arrows = { ascending: " ↑", descending: " ↓", none: "" };

/** A virtualised table of members that renders only the visible rows. */
export const MemberList = memo(function MemberList(props: ListProps): JSX.Element {
  const { members, self, selected, isPhone, sorting, onSort } = props;
  const { select } = usePageActions();
  const rowHeight = isPhone ? rowHeights.phone : rowHeights.wide;
  const [scrollRef, { height }] = useElementSize<HTMLDivElement>();
  const [top, setTop] = useState(0);
  const sortedAs = sorting.descending ? "descending" : "ascending";
  const rows = useMemo(() => sortMembers(members, sorting), [members, sorting]);
  const now = useAgentNow();
  const index = rows.findIndex(({ name }) => name === selected);

  useEffect(() => {
    const element = scrollRef.current;
    if (element === null || index < 0) return;
    const [first, last] = [index * rowHeight, (index + 1) * rowHeight];
    if (first < element.scrollTop) element.scrollTop = first;
    else if (last > element.scrollTop + element.clientHeight) {
      element.scrollTop = last - element.clientHeight;
    }
  }, [selected]);

  const from = Math.max(0, Math.floor(top / rowHeight) - overscanRows);
  const to = Math.min(rows.length, Math.ceil((top + (height || 600)) / rowHeight) + overscanRows);

  // Row keys repeat every `poolSize` rows, so that DOM nodes are reused while scrolling instead of
  // being recreated.
  const poolSize = Math.ceil((height || 600) / rowHeight) + 2 * overscanRows + 1;

  const onKeyDown = (event: KeyboardEvent) => {
    const page = Math.max(1, Math.floor(height / rowHeight) - 1);
    const current = selected ?? getFocusedMember(event);
    const start = rows.findIndex(({ name }) => name === current);
    const targetIndex = {
      Enter: start,
      ArrowDown: start + 1,
      ArrowUp: start - 1,
      PageDown: start + page,
      PageUp: start - page,
      Home: 0,
      End: rows.length - 1,
    }[event.key];
    if (targetIndex === undefined || rows.length === 0) return;
    event.preventDefault();
    scrollRef.current?.focus({ preventScroll: true });
    select(rows[Math.max(0, Math.min(rows.length - 1, targetIndex))]?.name);
  };

  return (
    <div class="list" role="grid" aria-label="Members" aria-rowcount={rows.length + 1}>
      <div class="row head" role="row" aria-rowindex={1}>
        {columns.map(({ column, title }) => {
          const direction = column === sorting.column ? sortedAs : "none";
          const sort = () => onSort({ column, descending: direction === "ascending" });
          return (
            <div key={column} role="columnheader" aria-sort={direction} class={column}>
              <button type="button" onClick={sort}>
                {title}
                <span aria-hidden="true">{arrows[direction]}</span>
              </button>
            </div>
          );
        })}
        <div role="columnheader" class="tags">
          Tags
        </div>
      </div>
      <div
        ref={scrollRef}
        class="rows"
        role="rowgroup"
        tabIndex={0}
        aria-label="Members (use the arrow keys to select one)"
        onKeyDown={onKeyDown}
        onScroll={(event) => setTop(event.currentTarget.scrollTop)}
      >
        <div style={{ height: `${rows.length * rowHeight}px` }}>
          {rows.slice(from, to).map((member, offset) => (
            <Row
              key={(from + offset) % poolSize}
              member={member}
              index={from + offset}
              top={(from + offset) * rowHeight}
              isSelf={member.name === self}
              selected={member.name === selected}
              lastAck={formatLastAck(member, now)}
            />
          ))}
        </div>
      </div>
    </div>
  );
});

function formatLastAck({ lastAckedAt }: MemberInfo, now: number): string {
  return lastAckedAt === null ? "" : formatTimeAgo(now - Date.parse(lastAckedAt));
}

interface RowProps {
  readonly member: MemberInfo;
  readonly index: number;
  /** Vertical offset in pixels. */
  readonly top: number;
  readonly isSelf: boolean;
  readonly selected: boolean;
  readonly lastAck: string;
}

const Row = memo(function Row(props: RowProps): JSX.Element {
  const { member, index, isSelf, selected, top, lastAck } = props;
  const { select } = usePageActions();
  const { name, address, tags } = member;
  const { role = "", ...otherTags } = tags;
  const status = getDisplayStatus(member);
  const rtt = status === "failed" || status === "left" ? undefined : getMemberRtt(member);
  return (
    <div
      class={`row${selected ? " selected" : ""}`}
      role="row"
      aria-rowindex={index + 2}
      aria-selected={selected}
      data-member={name}
      data-status={status}
      style={{ transform: `translateY(${top}px)` }}
      onClick={() => select(name)}
    >
      <div role="gridcell" class="name" title={sanitizeText(name)}>
        <StatusIcon status={status} />
        <span class="clip">{sanitizeText(name)}</span>
        {isSelf && <span class="badge">this agent</span>}
      </div>
      <GridCell kind={`status ${status}`}>{status}</GridCell>
      <GridCell kind="role">{sanitizeText(role)}</GridCell>
      <GridCell kind="address">{address}</GridCell>
      <GridCell kind="rtt">{rtt !== undefined && <span>{formatElapsed(rtt)}</span>}</GridCell>
      <GridCell kind="last-ack">{lastAck}</GridCell>
      <GridCell kind="tags">
        {/* The list is one tab stop. The keyboard reaches the tags in a member's details. */}
        <TagButtons tags={otherTags} tabIndex={-1} />
      </GridCell>
    </div>
  );
});

function GridCell({ kind, children }: { kind: string; children: ComponentChildren }): JSX.Element {
  return (
    <div role="gridcell" class={kind}>
      {children}
    </div>
  );
}
