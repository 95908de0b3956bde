import { stripEscapeSequences } from "../base/text/escape-sequences.ts";

/**
 * Formats a duration with up to two units: `0.4 ms`, `12 ms`, `1.4 s`, `2 min 3 s`, `3 h 20 min`,
 * `2 d 4 h`.
 */
export function formatElapsed(millis: number): string {
  if (!Number.isFinite(millis) || millis < 0) return "–";
  if (millis < 9.95) return `${oneDecimal(millis)} ms`;
  if (millis < 999.5) return `${Math.round(millis)} ms`;
  const seconds = millis / 1_000;
  if (seconds < 9.95) return `${oneDecimal(seconds)} s`;
  const wholeSeconds = Math.round(seconds);
  if (wholeSeconds < 60) return `${wholeSeconds} s`;
  if (wholeSeconds < 3_600) return formatTwoUnits(wholeSeconds, 60, "min", "s");
  const minutes = Math.round(wholeSeconds / 60);
  if (minutes < 24 * 60) return formatTwoUnits(minutes, 60, "h", "min");
  return formatTwoUnits(Math.round(minutes / 60), 24, "d", "h");
}

function formatTwoUnits(
  count: number,
  ratio: number,
  majorUnit: string,
  minorUnit: string,
): string {
  const rest = count % ratio;
  const major = `${Math.floor(count / ratio)} ${majorUnit}`;
  return rest === 0 ? major : `${major} ${rest} ${minorUnit}`;
}

function oneDecimal(value: number): string {
  return String(Number(value.toFixed(1)));
}

/** Formats an age as `just now`, `12 s ago` or `3 min ago`. */
export function formatTimeAgo(millis: number): string {
  if (millis < 2_000) return "just now";
  return `${formatCoarseDuration(millis)} ago`;
}

/** Formats a duration in a single unit, rounded down: `12 s`, `3 min`, `5 h`, `2 d`. */
export function formatCoarseDuration(millis: number): string {
  const seconds = Math.max(0, Math.floor(millis / 1_000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 86_400) return `${Math.floor(seconds / 3_600)} h`;
  return `${Math.floor(seconds / 86_400)} d`;
}

/** Formats a local time in 24-hour form, such as `14:03:07`. */
export function formatClockTime(at: number): string {
  return new Date(at).toTimeString().slice(0, 8);
}

/** Formats a local date, such as `22 Dec 2026`. */
export function formatLocalDate(at: number): string {
  return new Date(at).toLocaleDateString("en-GB", {
    day: "numeric",
    month: "short",
    year: "numeric",
  });
}

/** Formats a count with its noun, such as `1 member` or `1,000 members`. */
export function pluralize(count: number, singular: string, plural = `${singular}s`): string {
  return `${formatNumber(count)} ${count === 1 ? singular : plural}`;
}

export function formatNumber(count: number): string {
  return count.toLocaleString("en");
}

const graphemes = new Intl.Segmenter();

/**
 * Truncates `text` in the middle, as in `web-3…eu-1`, because the ends of a name are the most
 * distinctive.
 */
export function truncateMiddle(text: string, maxLength: number): string {
  if (text.length <= maxLength) return text;
  const chars = Array.from(graphemes.segment(text), ({ segment }) => segment);
  if (chars.length <= maxLength) return text;
  const remaining = maxLength - 1;
  const head = Math.ceil(remaining * 0.6);
  return `${chars.slice(0, head).join("")}…${chars.slice(chars.length - (remaining - head)).join("")}`;
}

/**
 * Omits whole words from the middle of a message, because its end often has the cause or the remedy.
 * Only a message of which no word would remain is cut inside one.
 */
export function truncateWords(text: string, maxLength: number): string {
  if (text.length <= maxLength) return text;
  const words = text.trim().split(/\s+/);
  const available = maxLength - " … ".length;
  const head = takeWords(words, available * 0.6);
  const rest = words.slice(head.length);
  const tail = takeWords(rest.toReversed(), available - head.join(" ").length).toReversed();
  if (head.length + tail.length === 0) return truncateMiddle(text, maxLength);
  return [...head, ...(tail.length < rest.length ? ["…"] : []), ...tail].join(" ");
}

/** Returns the first words that fit into `maxLength`, with spaces between them. */
function takeWords(words: readonly string[], maxLength: number): readonly string[] {
  let length = 0;
  for (const [index, word] of words.entries()) {
    if (length + word.length > maxLength) return words.slice(0, index);
    length += word.length + 1;
  }
  return words;
}

/**
 * Replaces control and bidirectional formatting characters with U+FFFD, so that a malicious name
 * cannot disrupt the display. Other format characters remain, because Persian, Indic scripts and emoji
 * need the zero-width joiner and non-joiner.
 */
export function sanitizeText(text: string): string {
  return text.replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu, "\u{fffd}");
}

/** Prepares a script's output for display. It keeps the lines, and drops colours and the like. */
export function sanitizeOutput(output: string): string {
  const text = stripEscapeSequences(output).replaceAll("\t", "  ").trimEnd();
  return text
    .split(/\r*\n|\r/)
    .map(sanitizeText)
    .join("\n");
}
