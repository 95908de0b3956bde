/**
 * Formats a duration with up to two units: `0.4 ms`, `12 ms`, `1.4 s`, `2 min 3 s`, `3 h 20 min`,
 * `2 d 4 h`.
 */
export function timeTaken(millis: number): string {
  if (!Number.isFinite(millis) || millis < 0) return "–";
  if (millis < 9.95) return `${oneDecimal(millis)} ms`;
  if (millis < 999.5) return `${Math.round(millis)} ms`;
  const seconds = millis / 1_000;
  if (seconds < 9.95) return `${oneDecimal(seconds)} s`;
  const whole = Math.round(seconds);
  if (whole < 60) return `${whole} s`;
  if (whole < 3_600) return two(whole, 60, "min", "s");
  const minutes = Math.round(whole / 60);
  if (minutes < 24 * 60) return two(minutes, 60, "h", "min");
  return two(Math.round(minutes / 60), 24, "d", "h");
}

function two(count: number, per: number, large: string, small: string): string {
  const rest = count % per;
  const whole = `${Math.floor(count / per)} ${large}`;
  return rest === 0 ? whole : `${whole} ${rest} ${small}`;
}

function oneDecimal(value: number): string {
  return String(Number(value.toFixed(1)));
}

/** Formats an age as `now`, `12 s ago` or `3 min ago`. */
export function ago(millis: number): string {
  if (millis < 2_000) return "now";
  return `${span(millis)} ago`;
}

/** Formats a duration in a single unit, rounded down: `12 s`, `3 min`, `5 h`, `2 d`. */
export function span(millis: number): string {
  const seconds = Math.max(0, Math.floor(millis / 1_000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 86_400) return `${Math.floor(seconds / 3_600)} h`;
  return `${Math.floor(seconds / 86_400)} d`;
}

/** Formats a local time in 24-hour form, such as `14:03:07`. */
export function clockTime(at: number): string {
  return new Date(at).toTimeString().slice(0, 8);
}

/** Formats a local date, such as `22 Dec 2026`. */
export function dayOf(at: number): string {
  return new Date(at).toLocaleDateString("en-GB", {
    day: "numeric",
    month: "short",
    year: "numeric",
  });
}

/** Formats a count with its noun, such as `1 member` or `1,000 members`. */
export function howMany(count: number, one: string, many = `${one}s`): string {
  return `${thousands(count)} ${count === 1 ? one : many}`;
}

export function thousands(count: number): string {
  return count.toLocaleString("en");
}

/**
 * Truncates `text` in the middle, as in `web-3…eu-1`, because the ends of a name are the most
 * distinctive.
 */
export function abridged(text: string, atMost: number): string {
  const letters = [...text];
  if (letters.length <= atMost) return text;
  const kept = atMost - 1;
  const head = Math.ceil(kept * 0.6);
  return `${letters.slice(0, head).join("")}…${letters.slice(letters.length - (kept - head)).join("")}`;
}

/**
 * Replaces control and bidirectional formatting characters with U+FFFD, so that a malicious name
 * cannot disrupt the display.
 */
export function printable(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, "\u{fffd}");
}
