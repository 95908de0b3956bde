import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { formatCoarseDuration, sanitizeText } from "./format.ts";
import { useNow } from "./hooks.ts";
import { type ConnectionState, isStale, staleConnectionLabels } from "./state.ts";

type Theme = "system" | "light" | "dark";

const themeStorageKey = "gossipd-theme";

interface TopBarProps {
  /** Name of the agent, or undefined until it is known. */
  readonly name: string | undefined;
  readonly connection: ConnectionState;
  readonly onRetry: () => void;
  readonly onLegend: () => void;
}

/** The page header, with the agent's name and the connection status. */
export function TopBar({ name, connection, onRetry, onLegend }: TopBarProps): JSX.Element {
  return (
    <div class="bar">
      <h1>
        <Logo />
        <span class="product">gossipd</span>
        {name !== undefined && <span class="of clip">{sanitizeText(name)}</span>}
      </h1>
      <ConnectionStatus connection={connection} onRetry={onRetry} />
      <ThemeButton />
      <button
        type="button"
        class="round"
        aria-label="Legend and keyboard shortcuts"
        title="Legend and keyboard shortcuts (?)"
        onClick={onLegend}
      >
        ?
      </button>
    </div>
  );
}

function Logo(): JSX.Element {
  return (
    <svg class="mark" viewBox="-12 -12 24 24" aria-hidden="true">
      <circle r="8" />
      {[0, 1, 2, 3, 4].map((index) => {
        const angle = (index * 2 * Math.PI) / 5;
        const [x, y] = [Math.sin(angle) * 8, -Math.cos(angle) * 8];
        return <circle key={index} class="bead" r="3" cx={x} cy={y} />;
      })}
    </svg>
  );
}

/** Cycles through the themes and saves the choice in `localStorage`, if available. */
function ThemeButton(): JSX.Element {
  const [theme, setTheme] = useState<Theme>(readTheme);
  useEffect(() => {
    if (theme === "system") delete document.documentElement.dataset.theme;
    else document.documentElement.dataset.theme = theme;
    try {
      localStorage.setItem(themeStorageKey, theme);
    } catch {
      // Storage is unavailable, so the choice lasts only for this visit.
    }
  }, [theme]);
  const title = `Switch theme (current: ${theme})`;
  const change = () => setTheme(getNextTheme(theme));
  return (
    <button type="button" class="round" aria-label={title} title={title} onClick={change}>
      <svg class="icon" viewBox="-10 -10 20 20" aria-hidden="true">
        <circle class="moon" r="7" />
        <path class="moon-half" d="M0,-7A7,7 0 0 1 0,7Z" />
      </svg>
    </button>
  );
}

/** Shows whether the page is live, or for how long it has had no updates. */
function ConnectionStatus({
  connection,
  onRetry,
}: Pick<TopBarProps, "connection" | "onRetry">): JSX.Element {
  const now = useNow();
  if (!isStale(connection)) {
    return (
      <div class="connection" role="status" data-connection={connection.kind}>
        <i aria-hidden="true" />
        {connection.kind === "live" ? "Live" : "Connecting"}
      </div>
    );
  }
  return (
    <div class="connection stale" data-connection={connection.kind} title={connection.reason}>
      <i aria-hidden="true" />
      <span>
        {staleConnectionLabels[connection.kind]}
        <span class="wide-only">
          {` for ${formatCoarseDuration(now - connection.since)}`}
          {connection.kind === "lost" && formatRetry(connection.retryAt - now)}
        </span>
      </span>
      {(connection.kind === "lost" || connection.kind === "denied") && (
        <button type="button" class="quiet" onClick={onRetry}>
          {connection.kind === "lost" ? "Retry" : "Sign in"}
        </button>
      )}
    </div>
  );
}

function formatRetry(delayMillis: number): string {
  return delayMillis > 0 ? `, retrying in ${Math.ceil(delayMillis / 1_000)} s` : ", reconnecting";
}

/**
 * Returns the next theme. The opposite of the system theme comes first, so that the first click has
 * a visible effect.
 */
function getNextTheme(theme: Theme): Theme {
  const dark = matchMedia("(prefers-color-scheme: dark)").matches;
  const order: Theme[] = dark ? ["system", "light", "dark"] : ["system", "dark", "light"];
  return order[order.indexOf(theme) + 1] ?? "system";
}

function readTheme(): Theme {
  try {
    const stored = localStorage.getItem(themeStorageKey);
    return stored === "light" || stored === "dark" ? stored : "system";
  } catch {
    return "system";
  }
}
