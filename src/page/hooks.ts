import { Component, type ComponentChild, createContext, type FunctionComponent } from "preact";
import { useContext, useEffect, useMemo, useRef, useState } from "preact/hooks";

/** User actions that are available wherever the page shows a member or a tag. */
export const PageActionsContext = createContext({
  /** Selects a member, or clears the selection. */
  select: (_name: string | undefined) => {},
  searchFor: (_text: string) => {},
});

export const usePageActions = () => useContext(PageActionsContext);

export interface AgentClock {
  /** How far the agent's clock is ahead of the browser's, in milliseconds. */
  readonly skew: number;
  /** The browser's time of the last update, if the page's data is stale. */
  readonly stoppedAt: number | undefined;
}

export const AgentClockContext = createContext<AgentClock>({ skew: 0, stoppedAt: undefined });

/**
 * Like {@link useNow}, but returns the time on the agent's clock. That time stops while the data is
 * stale, because nobody knows whether the agent is still up or a script still runs.
 */
export function useAgentNow(intervalMillis?: number): number {
  const now = useNow(intervalMillis);
  const { skew, stoppedAt } = useContext(AgentClockContext);
  return (stoppedAt ?? now) + skew;
}

/**
 * Returns the browser's current time and re-renders every `intervalMillis`, for relative
 * timestamps.
 */
export function useNow(intervalMillis = 1_000): number {
  const [, setTick] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTick((tick) => tick + 1), intervalMillis);
    return () => clearInterval(timer);
  }, [intervalMillis]);
  return Date.now();
}

/** Returns true if the viewport is as narrow as a phone's. */
export function useIsNarrowViewport(): boolean {
  const query = useMemo(() => matchMedia("(width <= 620px)"), []);
  const [narrow, setNarrow] = useState(query.matches);
  useEffect(() => {
    const listener = () => setNarrow(query.matches);
    query.addEventListener("change", listener);
    return () => query.removeEventListener("change", listener);
  }, [query]);
  return narrow;
}

/** Returns a ref and the size of its element. The size is zero until the first measurement. */
export function useElementSize<T extends HTMLElement>() {
  const ref = useRef<T | null>(null);
  const [size, setSize] = useState({ width: 0, height: 0 });
  useEffect(() => {
    const element = ref.current;
    if (element === null) return;
    const measure = () => setSize({ width: element.clientWidth, height: element.clientHeight });
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    measure();
    return () => observer.disconnect();
  }, []);
  return [ref, size] as const;
}

/** Wraps a component so that it re-renders only when a prop changes (shallow comparison). */
export function memo<Props extends object>(
  renderComponent: (props: Props) => ComponentChild,
): FunctionComponent<Props> {
  class Memoized extends Component<Props> {
    override shouldComponentUpdate(next: Readonly<Props>): boolean {
      const keys = Object.keys({ ...this.props, ...next }) as (keyof Props)[];
      return keys.some((key) => this.props[key] !== next[key]);
    }

    render(props: Props): ComponentChild {
      return renderComponent(props);
    }
  }
  return Memoized as unknown as FunctionComponent<Props>;
}
