import type { ComponentProps, JSX } from "preact";
import { sortEntriesByKey } from "../base/text/compare-strings.ts";
import type { SentencePart } from "./descriptions.ts";
import { sanitizeText, truncateMiddle } from "./format.ts";
import { usePageActions } from "./hooks.ts";
import { formatTagTerm } from "./member-search.ts";
import type { DisplayStatus } from "./members.ts";

/** Renders a sentence in which member names are clickable. */
export function TextWithMemberLinks({
  parts,
}: {
  parts: readonly SentencePart[];
}): (JSX.Element | string)[] {
  return parts.map((part) =>
    typeof part === "string" ? sanitizeText(part) : <MemberName name={part.member} />,
  );
}

export function MemberName({ name, maxLength }: { name: string; maxLength?: number }): JSX.Element {
  const { select } = usePageActions();
  return (
    <button type="button" class="name" onClick={() => select(name)}>
      {truncateMiddle(sanitizeText(name), maxLength ?? name.length)}
    </button>
  );
}

/** Renders tags as buttons that search for members with the same tag. */
export function TagButtons(props: {
  tags: Readonly<Record<string, string>>;
  tabIndex?: number;
}): JSX.Element[] {
  const { tags, tabIndex } = props;
  const { searchFor } = usePageActions();
  return sortEntriesByKey(Object.entries(tags)).map(([key, value]) => {
    const search = (event: MouseEvent) => {
      event.stopPropagation();
      searchFor(formatTagTerm(key, value));
    };
    return (
      <button key={key} type="button" class="tag" tabIndex={tabIndex} onClick={search}>
        <span>{sanitizeText(key)}</span>
        {sanitizeText(value)}
      </button>
    );
  });
}

/** A toggle button that appears pressed while `isOn` is true. */
export function ToggleButton({ isOn, ...rest }: ComponentProps<"button"> & { isOn: boolean }) {
  return <button type="button" aria-pressed={isOn} {...rest} />;
}

/** Polygon points for the status icons that are not circles. */
const outlines: Partial<Record<DisplayStatus, string>> = {
  failed: "-7,-7 7,-7 7,7 -7,7",
  suspected: "0,-8.5 9,7.5 -9,7.5",
};

/**
 * SVG path of the symbol inside each status icon. Shape and symbol identify a status without
 * relying on colour.
 */
const marks: Partial<Record<DisplayStatus, string>> = {
  failed: "M-3,-3L3,3M3,-3L-3,3",
  suspected: "M0,-2.5V1.5M0,4.8V4.81",
  failing: "M0,-3.2V0.4M0,3.2V3.21",
  slow: "M0,-3.2V0L2.4,1.6",
  unready: "M0,3V-3M-2.6,-0.6L0,-3.2L2.6,-0.6",
  draining: "M0,-3V3M-2.6,0.6L0,3.2L2.6,0.6",
  out: "M-2.6,0H2.6",
  maintenance: "M-2,-2.6V2.6M2,-2.6V2.6",
  leaving: "M0,-6.5A6.5,6.5 0 0 1 0,6.5Z",
};

export function StatusIcon({ status }: { status: DisplayStatus }): JSX.Element {
  return (
    <svg class="icon" viewBox="-10 -10 20 20" aria-hidden="true">
      <g class={`glyph ${status}`}>
        {status in outlines ? <polygon points={outlines[status]} /> : <circle r={6.5} />}
        {status in marks && <path d={marks[status]} />}
      </g>
    </svg>
  );
}
