import type { ComponentProps, JSX } from "preact";
import { sortedByKey } from "../base/compare-strings.js";
import type { SentencePart } from "./descriptions.js";
import { sanitizeText, truncateMiddle } from "./format.js";
import { useActions } from "./hooks.js";
import type { DisplayStatus } from "./members.js";

/** Renders a sentence in which member names are clickable. */
export function Sentence({ parts }: { parts: readonly SentencePart[] }): (JSX.Element | string)[] {
  return parts.map((part) =>
    typeof part === "string" ? sanitizeText(part) : <MemberName name={part.member} />,
  );
}

export function MemberName({ name, maxLength }: { name: string; maxLength?: number }): JSX.Element {
  const { select } = useActions();
  return (
    <button type="button" class="name" onClick={() => select(name)}>
      {truncateMiddle(sanitizeText(name), maxLength ?? name.length)}
    </button>
  );
}

/** Renders tags as buttons that search for members with the same tag. */
export function TagButtons({ tags }: { tags: Readonly<Record<string, string>> }): JSX.Element[] {
  const { searchFor } = useActions();
  return sortedByKey(Object.entries(tags)).map(([key, value]) => {
    const search = (event: MouseEvent) => {
      event.stopPropagation();
      searchFor(`${key}=${value}`);
    };
    return (
      <button key={key} type="button" class="tag" tabIndex={-1} onClick={search}>
        <span>{sanitizeText(key)}</span>
        {sanitizeText(value)}
      </button>
    );
  });
}

/** A toggle button that appears pressed while `isOn` is true. */
export function Toggle({ isOn, ...rest }: ComponentProps<"button"> & { isOn: boolean }) {
  return <button type="button" aria-pressed={isOn} {...rest} />;
}

const radius = 6.5;
const markRadius = radius * 0.42;

/** A distinct shape for each status, so that colour is not the only cue. */
const marks: Partial<Record<DisplayStatus, string>> = {
  failed: `M${-markRadius},${-markRadius}L${markRadius},${markRadius}M${markRadius},${-markRadius}L${-markRadius},${markRadius}`,
  suspected: `M0,${-markRadius * 1.1}V${markRadius * 0.25}M0,${markRadius * 1.05}V${markRadius * 1.06}`,
  leaving: `M0,${-radius}A${radius},${radius} 0 0 1 0,${radius}Z`,
};

export function StatusIcon({ status }: { status: DisplayStatus }): JSX.Element {
  return (
    <svg class="icon" viewBox="-10 -10 20 20" aria-hidden="true">
      <g class={`glyph ${status}`}>
        {status === "suspected" && <circle class="halo" r={radius * 1.45} />}
        <circle r={status === "left" ? radius - 0.75 : radius} />
        {status in marks && <path d={marks[status]} />}
      </g>
    </svg>
  );
}
