import { occurrences } from "../../base/collections.js";
import { deferred } from "../../base/deferred.js";
import { counted } from "../../base/phrases.js";
import type { Screen, Terminal } from "../command.js";
import { escapeControls } from "../output.js";
import { type AgentFeed, type FeedState, followAgent } from "./agent-feed.js";
import { type Cell, cut, painter, type Style } from "./table.js";

/** What a screen shows. Its lines hold nothing that a terminal acts upon, except colours. */
export interface Picture {
  /** Stays at the top. */
  readonly head: readonly string[];
  /** Scrolls if it is too long. */
  readonly body: readonly string[];
  /** The last line, while the agent is there. */
  readonly foot: string;
}

/** What to read from an agent, and how to draw it. */
export interface LiveView<T> extends Pick<AgentFeed<T>, "connect" | "read" | "interval"> {
  readonly picture: (value: T, columns: number, rows: number) => Picture;
  /** Hears of each reading before it is drawn. */
  readonly onValue?: (value: T) => void;
  /** Hears of the keys that neither scroll nor quit; the screen is drawn again afterwards. */
  readonly onKey?: (key: string) => void;
}

const quitKeys = ["q", "escape", "ctrl-c", "ctrl-d"];

/** Keeps `view` up to date on the screen until the user quits or interrupts. */
export async function showLive<T>(view: LiveView<T>, screen: Screen, terminal: Terminal) {
  const paint = painter(terminal.outColours);
  let state: FeedState<T> | undefined;
  let offset = 0;
  let restore: (() => void) | undefined;
  const { promise: ended, resolve: quit } = deferred();
  terminal.onInterrupt(quit);
  await followAgent({ ...view, onState }, ended).finally(() => restore?.());

  function onState(next: FeedState<T>): void {
    state = next;
    if (next.kind === "here") view.onValue?.(next.value);
    // Not before there is something to show: an error stays where the user can read it.
    restore ??= screen.open({ onKey, onResize: draw });
    draw();
  }

  function onKey(key: string): void {
    if (quitKeys.includes(key)) {
      quit();
      return;
    }
    const step = scrollStep(key, Math.max(1, screen.rows - 6));
    if (step === undefined) view.onKey?.(key);
    else offset += step;
    draw();
  }

  function draw(): void {
    if (state?.value === undefined) return;
    const { columns, rows } = screen;
    const { head, body, foot } = view.picture(state.value, columns, rows);
    const room = Math.max(0, rows - head.length - 1);
    offset = Math.max(0, Math.min(offset, body.length - room));
    const shown = body.slice(offset, offset + room);
    const range = body.length > room ? ` (${offset + 1}-${offset + room} of ${body.length})` : "";
    const last =
      state.kind === "away"
        ? paint(cut(`agent away: ${escapeControls(state.reason)}${range}`, columns), "red")
        : paint(cut(foot + range, columns), "dim");
    const blanks = new Array<string>(room - shown.length).fill("");
    const lines = [...head, ...shown, ...blanks, last].slice(-rows);
    // Line by line over what is there: nothing flickers.
    terminal.out(`\x1b[H${lines.map((line) => `${line}\x1b[K`).join("\r\n")}\x1b[J`);
  }
}

/** How many lines a key scrolls down; undefined if it does not scroll. */
function scrollStep(key: string, page: number): number | undefined {
  const up: Record<string, number> = { up: -1, k: -1, "page up": -page, home: -Infinity };
  const down: typeof up = { down: 1, j: 1, "page down": page, " ": page, end: Infinity };
  return up[key] ?? down[key];
}

/** The statuses that a screen shows, with their colours. What needs a look comes first. */
const statusStyles = new Map<string, Style>([
  ["failed", "red"],
  ["suspected", "yellow"],
  ["leaving", "yellow"],
  ["alive", "green"],
  ["left", "dim"],
]);
const troubles = [...statusStyles.keys()];

export function compareTrouble(one: string, other: string): number {
  return troubles.indexOf(one) - troubles.indexOf(other);
}

export function statusCell(status: string): Cell {
  return { text: status, styles: [statusStyles.get(status) ?? "dim"] };
}

/** `5 members: 4 alive, 1 failed`. */
export function statusSummary(statuses: readonly string[]): string {
  const counts = occurrences(statuses);
  const parts = [...counts].sort().map(([status, count]) => `${count} ${status}`);
  return counted(statuses.length, "member") + (parts.length === 0 ? "" : `: ${parts.join(", ")}`);
}
