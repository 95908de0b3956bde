import { Component, type ComponentChild, createContext, type FunctionComponent } from "preact";
import { useContext, useEffect, useMemo, useRef, useState } from "preact/hooks";

/** What the reader can do wherever the page shows a member or a tag. */
export const ReaderActions = createContext({
  /** Shows the details of a member, or of none. */
  choose: (_name: string | undefined) => {},
  searchFor: (_text: string) => {},
});

export const useActions = () => useContext(ReaderActions);

/** How far the agent's clock is ahead of the browser's, in milliseconds. */
export const ClockAhead = createContext(0);

/** As {@link useNow}, by the agent's clock. */
export const useAgentNow = (every?: number) => useNow(every) + useContext(ClockAhead);

/** The browser's time, anew every `every` milliseconds: for what says how long ago something was. */
export function useNow(every = 1_000): number {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), every);
    return () => clearInterval(timer);
  }, [every]);
  return now;
}

/** Whether the window is as narrow as a phone. */
export function useNarrow(): boolean {
  const query = useMemo(() => matchMedia("(width <= 620px)"), []);
  const [narrow, setNarrow] = useState(query.matches);
  useEffect(() => {
    const listener = () => setNarrow(query.matches);
    query.addEventListener("change", listener);
    return () => query.removeEventListener("change", listener);
  }, [query]);
  return narrow;
}

/** The room that an element has; zero until it was measured. */
export function useSize<Kind extends HTMLElement>() {
  const place = useRef<Kind | null>(null);
  const [size, setSize] = useState({ width: 0, height: 0 });
  useEffect(() => {
    const element = place.current;
    if (element === null) return;
    const measure = () => setSize({ width: element.clientWidth, height: element.clientHeight });
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    measure();
    return () => observer.disconnect();
  }, []);
  return [place, size] as const;
}

/** A component that is drawn anew only if one of its properties is another one than before. */
export function memo<Props extends object>(
  draw: (props: Props) => ComponentChild,
): FunctionComponent<Props> {
  class Remembered extends Component<Props> {
    override shouldComponentUpdate(next: Readonly<Props>): boolean {
      const keys = Object.keys({ ...this.props, ...next }) as (keyof Props)[];
      return keys.some((key) => this.props[key] !== next[key]);
    }

    render(props: Props): ComponentChild {
      return draw(props);
    }
  }
  return Remembered as unknown as FunctionComponent<Props>;
}
