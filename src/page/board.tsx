// biome-ignore-all lint/a11y/useFocusableInteractive: the board handles focus and keyboard input
// biome-ignore-all lint/a11y/useKeyWithClickEvents: the board handles focus and keyboard input
// biome-ignore-all lint/a11y/useSemanticElements: no HTML element matches these option groups

import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import type { MemberInfo } from "../observe/member-info.js";
import { abridged, printable, timeTaken } from "./format.js";
import { memo, useActions, useSize } from "./hooks.js";
import { StandingIcon } from "./inline.js";
import { cellsFor, type Detail, lanesOf, mostLetters } from "./lanes.js";
import { countStandings, rttOf, type ShownStatus, standingOf } from "./members.js";

interface BoardProps {
  readonly members: readonly MemberInfo[];
  readonly self: string;
  readonly chosen: string | undefined;
  /** The tag by which members are grouped. */
  readonly tag: string | undefined;
}

const laneTitle = 124;

/** A grid of all members, with one lane per value of a tag. */
export const Board = memo(function Board(props: BoardProps): JSX.Element {
  const { members, self, chosen, tag } = props;
  const { choose } = useActions();
  const [place, { width }] = useSize<HTMLDivElement>();
  const lanes = useMemo(() => lanesOf(members, tag), [members, tag]);
  const beside = tag === undefined || width < 560 ? 0 : laneTitle;
  const room = Math.max(160, width - 32 - beside);
  const cells = useMemo(() => cellsFor(lanes, room), [lanes, room]);

  const onKeyDown = (event: KeyboardEvent) => {
    const options = [...(place.current?.querySelectorAll<HTMLElement>("[data-member]") ?? [])];
    const next = neighbour(options, chosen, event.key);
    if (next === undefined) return;
    event.preventDefault();
    next.scrollIntoView({ block: "nearest" });
    choose(next.dataset.member ?? "");
  };

  return (
    <div
      ref={place}
      class={`board ${cells.detail}`}
      role="listbox"
      tabIndex={0}
      aria-label="Members; arrow keys choose one"
      aria-activedescendant={chosen === undefined ? undefined : "chosen-member"}
      style={{ "--cell": `${cells.width}px` }}
      onKeyDown={onKeyDown}
    >
      {width > 0 &&
        lanes.map(({ value, members: those }) => (
          <div key={value} class="lane" role="group" aria-label={laneName(tag, value)}>
            {tag !== undefined && (
              <div class="title" aria-hidden="true">
                <b class="clip" title={printable(value)}>
                  {laneName(tag, value)}
                </b>
                <small>{summaryOf(those)}</small>
              </div>
            )}
            <div class="cells">
              {those.map((member) => (
                <Cell
                  key={member.name}
                  name={member.name}
                  standing={standingOf(member)}
                  detail={cells.detail}
                  own={member.name === self}
                  chosen={member.name === chosen}
                  note={cellNote(member, member.name === self)}
                />
              ))}
            </div>
          </div>
        ))}
    </div>
  );
});

function laneName(tag: string | undefined, value: string): string {
  if (value !== "") return printable(value);
  return tag === undefined ? "All" : `no ${printable(tag)}`;
}

function summaryOf(members: readonly MemberInfo[]): string {
  const { failed, suspected } = countStandings(members);
  if (failed > 0) return `${failed} failed of ${members.length}`;
  return suspected > 0 ? `${suspected} suspected of ${members.length}` : String(members.length);
}

function cellNote(member: MemberInfo, own: boolean): string {
  const standing = standingOf(member);
  if (standing !== "alive") return standing;
  if (own) return "this agent";
  const rtt = rttOf(member);
  return rtt === undefined ? "alive" : timeTaken(rtt);
}

/**
 * Returns the cell that a navigation key moves to. Up and down select the nearest cell in the
 * adjacent row.
 */
function neighbour(
  options: readonly HTMLElement[],
  chosen: string | undefined,
  key: string,
): HTMLElement | undefined {
  const index = options.findIndex(({ dataset }) => dataset.member === chosen);
  const from = options[index];
  if (key === "Home" || (from === undefined && key.startsWith("Arrow"))) return options[0];
  if (key === "End") return options.at(-1);
  if (key === "ArrowRight") return options[index + 1];
  if (key === "ArrowLeft") return options[index - 1];
  if ((key !== "ArrowUp" && key !== "ArrowDown") || from === undefined) return undefined;
  const { left, top } = from.getBoundingClientRect();
  const down = key === "ArrowDown" ? 1 : -1;
  const away = (option: HTMLElement) => {
    const place = option.getBoundingClientRect();
    const rows = (place.top - top) * down;
    return rows > 2 ? rows * 10_000 + Math.abs(place.left - left) : Number.POSITIVE_INFINITY;
  };
  const distances = options.map(away);
  const least = Math.min(...distances);
  return least === Number.POSITIVE_INFINITY ? undefined : options[distances.indexOf(least)];
}

interface CellProps {
  readonly name: string;
  readonly standing: ShownStatus;
  readonly detail: Detail;
  readonly own: boolean;
  readonly chosen: boolean;
  readonly note: string;
}

const Cell = memo(function Cell(props: CellProps): JSX.Element {
  const { name, standing, detail, own, chosen, note } = props;
  const { choose } = useActions();
  // Failed and suspected members keep their name even when the others are drawn as dots.
  const isDot = detail === "dot" && standing !== "failed" && standing !== "suspected";
  return (
    <div
      id={chosen ? "chosen-member" : undefined}
      role="option"
      aria-selected={chosen}
      aria-label={`${printable(name)}, ${standing}`}
      title={`${printable(name)} · ${note}`}
      class={`cell ${standing}${isDot ? " dot" : ""}${own ? " own" : ""}`}
      data-member={name}
      data-standing={standing}
      onClick={() => choose(name)}
    >
      {!isDot && detail !== "small" && <StandingIcon standing={standing} />}
      {!isDot && <span class="clip">{abridged(printable(name), mostLetters)}</span>}
      {detail === "full" && <small class="clip">{note}</small>}
    </div>
  );
});
