import { stripVTControlCharacters } from "node:util";
import { countOccurrences } from "../../base/collections.ts";
import { pluralize } from "../../base/text/format-text.ts";
import { type Millis, seconds } from "../../base/units.ts";
import { scheduleTimeout } from "../../system/timers.ts";
import type { Terminal, TerminalScreen } from "../command.ts";
import { escapeControlCharacters } from "../output.ts";
import { createColorizer, type TableCell, type TextStyle, truncateToWidth } from "./table.ts";
import { type AgentWatchOptions, type AgentWatchState, watchAgent } from "./watch-agent.ts";

/** One frame of a live view. Its lines contain no control sequences other than colours. */
export interface ScreenFrame {
  /** Lines that stay fixed at the top. */
  readonly header: readonly string[];
  /** Lines that scroll if they do not fit. */
  readonly body: readonly string[];
  /** The bottom line. It is replaced by an error while the data is stale. */
  readonly footer: string;
}

/** A full-screen view that polls an agent and renders the result. */
export interface LiveView<T> extends Pick<AgentWatchOptions<T>, "connect" | "read" | "interval"> {
  readonly render: (value: T, columns: number, rows: number) => ScreenFrame;
  /** Called with each new value before it is rendered. */
  readonly onValue?: (value: T) => void;
  /** Called for keys that neither scroll nor quit. The screen is redrawn afterwards. */
  readonly onKey?: (key: string) => void;
}

const quitKeys = ["q", "escape", "ctrl-c", "ctrl-d"];

/** How late a value may be before the previous one is shown as stale. A frozen agent stays connected. */
const responseTimeout: Millis = seconds(3);

/** Displays `view` and keeps it up to date until the user quits or interrupts. */
export async function runLiveView<T>(
  view: LiveView<T>,
  screen: TerminalScreen,
  terminal: Terminal,
) {
  const colorize = createColorizer(terminal.useColours);
  let state: AgentWatchState<T> | undefined;
  let isOverdue = false;
  let cancelOverdueTimer: (() => void) | undefined;
  let offset = 0;
  let restore: (() => void) | undefined;
  const { promise: quitRequested, resolve: quit } = Promise.withResolvers<void>();
  terminal.onInterrupt(quit);
  await watchAgent({ ...view, onState }, quitRequested).finally(() => {
    cancelOverdueTimer?.();
    restore?.();
  });

  function onState(next: AgentWatchState<T>): void {
    state = next;
    isOverdue = false;
    cancelOverdueTimer?.();
    cancelOverdueTimer = scheduleTimeout(view.interval + responseTimeout, onOverdue);
    if (next.kind === "connected") view.onValue?.(next.value);
    // Enter full-screen mode only once there is data, so that a startup error remains visible.
    restore ??= screen.open({ onKey, onResize: draw });
    draw();
  }

  function onOverdue(): void {
    isOverdue = true;
    draw();
  }

  /** Returns why the last value is stale, if it is. */
  function describeStaleness(): string | undefined {
    if (state?.kind === "disconnected")
      return `agent unreachable: ${escapeControlCharacters(state.reason)}`;
    return isOverdue ? "agent not responding: this is its last known state" : undefined;
  }

  function onKey(key: string): void {
    if (quitKeys.includes(key)) {
      quit();
      return;
    }
    const step = getScrollDelta(key, Math.max(1, screen.rows - 6));
    if (step === undefined) view.onKey?.(key);
    else offset += step;
    draw();
  }

  function draw(): void {
    if (state?.value === undefined) return;
    const { columns, rows } = screen;
    const { header, body, footer } = view.render(state.value, columns, rows);
    const bodyHeight = Math.max(0, rows - header.length - 1);
    offset = Math.max(0, Math.min(offset, body.length - bodyHeight));
    const visible = body.slice(offset, offset + bodyHeight);
    const range =
      body.length > bodyHeight ? ` (${offset + 1}-${offset + bodyHeight} of ${body.length})` : "";
    const staleness = describeStaleness();
    const bottomLine = colorize(
      truncateToWidth((staleness ?? footer) + range, columns),
      staleness === undefined ? "dim" : "red",
    );
    const content = [...header, ...visible].map((line) =>
      staleness === undefined ? line : colorize(stripVTControlCharacters(line), "dim"),
    );
    const padding = new Array<string>(bodyHeight - visible.length).fill("");
    const lines = [...content, ...padding, bottomLine].slice(-rows);
    // Overwrite line by line instead of clearing the screen, to avoid flicker.
    terminal.out(`\x1b[H${lines.map((line) => `${line}\x1b[K`).join("\r\n")}\x1b[J`);
  }
}

/**
 * Returns the number of lines that a key scrolls down (negative for up), or undefined if it does
 * not scroll.
 */
function getScrollDelta(key: string, page: number): number | undefined {
  const up: Record<string, number> = { up: -1, k: -1, "page up": -page, home: -Infinity };
  const down: typeof up = { down: 1, j: 1, "page down": page, " ": page, end: Infinity };
  return up[key] ?? down[key];
}

/** The colour of each member status, ordered by decreasing severity. */
const statusStyles = new Map<string, TextStyle>([
  ["failed", "red"],
  ["suspected", "yellow"],
  ["leaving", "yellow"],
  ["alive", "green"],
  ["left", "dim"],
]);
const statusesBySeverity = [...statusStyles.keys()];

export function compareMemberStatusSeverity(a: string, b: string): number {
  return statusesBySeverity.indexOf(a) - statusesBySeverity.indexOf(b);
}

export function createStatusCell(status: string): TableCell {
  return { text: status, styles: [statusStyles.get(status) ?? "dim"] };
}

/** Formats member counts, such as `5 members: 4 alive, 1 failed`. */
export function formatMemberStatusCounts(statuses: readonly string[]): string {
  const counts = countOccurrences(statuses);
  const tallies = [...counts].sort().map(([status, count]) => `${count} ${status}`);
  return (
    pluralize(statuses.length, "member") + (tallies.length === 0 ? "" : `: ${tallies.join(", ")}`)
  );
}
