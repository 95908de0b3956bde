import { groupBy } from "../../base/collections.ts";

// A pool's managed block ends with a comment in which gossipd records what the server lines cannot
// show by themselves:
//
//     # gossipd format=2 weight=100 owns=s01..s08
//
// The record is in the block, so it survives the loss of the state directory and stays consistent
// with the lines when a backup is restored. A block without one was written by hand, or by a release
// before 0.3.

/**
 * The defaults of an earlier release that a pool keeps, because today's defaults would move its
 * traffic. A setting in `lb.json` takes precedence over each of them.
 */
export interface KeptDefaults {
  /** The weight in the proxy that corresponds to a member without a weight tag. */
  readonly weight?: number | undefined;
  /** How an HAProxy pool is updated, as a value of the `mode` key. */
  readonly mode?: string | undefined;
  /** `off` if the HAProxy servers have no persistence cookies although their backend uses them. */
  readonly cookies?: string | undefined;
  /** The options of nginx's server lines. */
  readonly options?: readonly string[] | undefined;
}

export interface BlockRecord {
  readonly kept: KeptDefaults;
  /** Identifies the lines that gossipd generated, in a notation that depends on the driver. */
  readonly owns: readonly string[];
  /** Identifies the hand-written lines that a member has taken over. */
  readonly adopted: readonly string[];
}

/** A long list continues on another line after this many characters. */
const maxLineLength = 100;

const prefix = "# gossipd";

const recordLine = /^[ \t]*# gossipd (?:format|owns|adopted)=.*(?:\r?\n|$)/gm;

export function isRecordLine(line: string): boolean {
  return line.search(recordLine) === 0;
}

/** Returns a config file without its records, which have no effect on the proxy. */
export function stripBlockRecords(text: string): string {
  return text.replace(recordLine, "");
}

/** Returns the record in the lines of a block, if there is one. Unknown fields are ignored. */
export function parseBlockRecord(lines: readonly string[]): BlockRecord | undefined {
  const words = lines.filter(isRecordLine).flatMap((line) => line.trim().split(/\s+/));
  const fields = groupBy(words, (word) => word.slice(0, word.indexOf("=")));
  const list = (key: string): readonly string[] | undefined =>
    fields.get(key)?.flatMap((word) => word.slice(key.length + 1).split(","));
  if (list("format") === undefined) return undefined;
  const weight = Number(list("weight")?.[0]);
  return {
    kept: {
      weight: Number.isSafeInteger(weight) && weight > 0 ? weight : undefined,
      mode: list("mode")?.[0],
      cookies: list("cookies")?.[0],
      options: list("options"),
    },
    owns: list("owns") ?? [],
    adopted: list("adopted") ?? [],
  };
}

export function formatBlockRecord({ kept, owns, adopted }: BlockRecord): readonly string[] {
  const settings = Object.entries(kept).flatMap(([key, value]) =>
    value === undefined ? [] : `${key}=${value}`,
  );
  const lines: string[] = [];
  let line = [prefix, "format=2", ...settings].join(" ");
  for (const [key, items] of Object.entries({ owns, adopted })) {
    for (const [index, item] of items.entries()) {
      const continued = index === 0 ? `${line} ${key}=${item}` : `${line},${item}`;
      if (continued.length > maxLineLength) lines.push(line);
      line = continued.length > maxLineLength ? `${prefix} ${key}=${item}` : continued;
    }
  }
  return [...lines, line];
}
