import { OperatorError } from "../../base/errors.js";

/** The lines of a file between two marker lines: what gossipd owns of it. */
export interface MarkedBlock {
  /** The pool's name, or that of another part. */
  readonly name: string;
  /** The number of the line with the begin marker, from 1. */
  readonly line: number;
  /** What stands before the begin marker on its line. */
  readonly indent: string;
  /** The lines in between, with their indentation, without line ends. */
  readonly lines: readonly string[];
}

export interface MarkerOptions {
  /** Named in errors. */
  readonly file?: string;
  /** Parts that need not be there, besides the pools. */
  readonly optional?: readonly string[];
}

/** The two lines that a file must have for a pool. */
export function markersOf(name: string): readonly [begin: string, end: string] {
  return [`# gossipd begin ${name}`, `# gossipd end ${name}`];
}

/**
 * The blocks of these pools, in the order of the file. If there is one pool, its markers may stand
 * without a name. Blocks of other names are foreign text. Throws OperatorError if a pool has none, or
 * markers do not come in pairs.
 */
export function findBlocks(
  text: string,
  pools: readonly string[],
  options: MarkerOptions = {},
): readonly MarkedBlock[] {
  return locate(text, pools, options).map(({ name, begin, end }) => {
    const lines = text.slice(begin.next, end.start).split(/\r?\n/).slice(0, -1);
    return { name, line: begin.line, indent: begin.indent, lines };
  });
}

/**
 * The text with new lines in the blocks of these pools and every other byte as it was. The lines come
 * without indentation and line ends: they get those of the begin marker's line. Throws as
 * {@link findBlocks}.
 */
export function replaceBlocks(
  text: string,
  blocks: ReadonlyMap<string, readonly string[]>,
  options: MarkerOptions = {},
): string {
  const optional = options.optional ?? [];
  const pools = [...blocks.keys()].filter((name) => !optional.includes(name));
  const parts: string[] = [];
  let kept = 0;
  for (const { name, begin, end } of locate(text, pools, options)) {
    const content = blocks.get(name);
    if (content === undefined) continue;
    const lineEnd = text[begin.next - 2] === "\r" ? "\r\n" : "\n";
    parts.push(text.slice(kept, begin.next));
    for (const line of content) {
      refuseMarker(name, line);
      parts.push(line === "" ? lineEnd : `${begin.indent}${line}${lineEnd}`);
    }
    kept = end.start;
  }
  return [...parts, text.slice(kept)].join("");
}

/** `text` with the lines in these pools' blocks as they are in `other`. Throws as {@link findBlocks}. */
export function withBlocksOf(
  text: string,
  other: string,
  pools: readonly string[],
  options: MarkerOptions = {},
): string {
  const blocks = findBlocks(other, pools, options).map(({ name, indent, lines }) => {
    const bare = lines.map((line) => (line.startsWith(indent) ? line.slice(indent.length) : line));
    return [name, bare] as const;
  });
  return replaceBlocks(text, new Map(blocks), options);
}

interface Marker {
  readonly isBegin: boolean;
  /** Empty if it has none. */
  readonly name: string;
  readonly indent: string;
  /** The number of its line, from 1, and where in the text that line and the next begin. */
  readonly line: number;
  readonly start: number;
  readonly next: number;
}

interface Located {
  readonly name: string;
  readonly begin: Marker;
  readonly end: Marker;
}

const markerLine = /^([ \t]*)# gossipd (begin|end)(?:[ \t]+(\S+))?[ \t]*$/;

/** Looks at the lines alone that may be markers: a file has megabytes of others. */
function* markersIn(text: string): Generator<Marker> {
  let number = 1;
  let counted = 0;
  for (let next = 0; ; ) {
    const at = text.indexOf("# gossipd ", next);
    if (at < 0) return;
    const start = at === 0 ? 0 : text.lastIndexOf("\n", at - 1) + 1;
    const stop = text.indexOf("\n", at);
    next = stop < 0 ? text.length : stop + 1;
    const found = markerLine.exec(text.slice(start, next).replace(/\r?\n$/, ""));
    if (found === null) continue;
    const [, indent = "", kind, name = ""] = found;
    for (; counted < start; number += 1) counted = text.indexOf("\n", counted) + 1;
    yield { isBegin: kind === "begin", name, indent, line: number, start, next };
  }
}

/** All blocks of a text, by their names. */
function pairsIn(text: string, file: string): ReadonlyMap<string, Located> {
  const found = new Map<string, Located>();
  let open: Marker | undefined;
  for (const marker of markersIn(text)) {
    const { name, line } = marker;
    const fault = whyMisplaced(marker, open, found.get(name));
    if (fault !== undefined) throw new OperatorError(`${file}, line ${line}: ${fault}`);
    if (open !== undefined) found.set(name, { name, begin: open, end: marker });
    open = marker.isBegin ? marker : undefined;
  }
  if (open === undefined) return found;
  const [begin, end] = quotedMarkers(open.name);
  throw new OperatorError(`${file}, line ${open.line}: ${begin} without ${end} after it`);
}

/** Why a marker is out of place. `open` began the block around it, `earlier` has the same name. */
function whyMisplaced(
  { isBegin, name }: Marker,
  open?: Marker,
  earlier?: Located,
): string | undefined {
  const [begin, end] = quotedMarkers(name);
  if (open === undefined) {
    if (!isBegin) return `${end} without ${begin} before it`;
    if (earlier === undefined) return undefined;
    return `a second ${begin}, the first is on line ${earlier.begin.line}: remove one of the blocks`;
  }
  const [itsBegin, itsEnd] = quotedMarkers(open.name);
  const block = `the block that began on line ${open.line}`;
  if (isBegin) return `${begin} stands inside ${block}: ${itsEnd} must come before it`;
  return open.name === name ? undefined : `${end} does not end ${block} with ${itsBegin}`;
}

function quotedMarkers(name: string): readonly [begin: string, end: string] {
  const [begin, end] = markersOf(name);
  return [`"${begin.trim()}"`, `"${end.trim()}"`];
}

/** Those of the blocks that are asked for, in the order of the file. */
function locate(text: string, pools: readonly string[], options: MarkerOptions): Located[] {
  const { file = "the file", optional = [] } = options;
  const found = pairsIn(text, file);
  const picked: Located[] = [];
  const missing: string[] = [];
  for (const name of pools) {
    const named = found.get(name);
    const plain = pools.length === 1 ? found.get("") : undefined;
    if (named !== undefined && plain !== undefined) {
      throw new OperatorError(
        `${file} has two blocks for the pool ${name}, on the lines ${named.begin.line} and ${plain.begin.line}, one of them without its name: remove one`,
      );
    }
    const block = named ?? plain;
    if (block === undefined) missing.push(name);
    else picked.push({ ...block, name });
  }
  if (missing.length > 0) {
    const pairs = missing.map((name) => quotedMarkers(name).join(" and "));
    throw new OperatorError(
      `${file} has no place for the servers of ${missing.join(", ")}: add the lines ${pairs.join(", then ")} where they belong`,
    );
  }
  const parts = optional.filter((name) => !pools.includes(name));
  picked.push(...parts.flatMap((name) => found.get(name) ?? []));
  return picked.sort((one, other) => one.begin.start - other.begin.start);
}

/** What is written must be found again, or the next change would hit foreign lines. */
function refuseMarker(name: string, line: string): void {
  if (!/[\r\n]/.test(line) && !markerLine.test(line)) return;
  throw new OperatorError(
    `the lines for ${name} must each be one line and no marker: ${JSON.stringify(line.slice(0, 100))}`,
  );
}
