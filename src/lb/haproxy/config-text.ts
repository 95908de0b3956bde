import { OperatorError } from "../../base/errors.js";
import type { Environment } from "../../system/process-group.js";
import { findBlocks } from "../file/marker.js";
import { parseServerLines, type ServerLine } from "./server-lines.js";

/** A line of the file that says something. */
export interface Directive {
  /** From 1. */
  readonly line: number;
  /** At least one; quotes and variables are resolved. */
  readonly words: readonly string[];
}

export interface Section {
  /** `global`, `defaults`, `frontend`, `backend`, `listen` or another one. */
  readonly keyword: string;
  readonly name: string;
  /** False: it stands in another file, and the numbers of its lines are that file's. */
  readonly isOwn: boolean;
  /** That of its header, from 1. */
  readonly line: number;
  readonly directives: readonly Directive[];
  /** The `defaults` section that it inherits from. */
  readonly defaults: Section | undefined;
}

/** Where a pool lives in the file. */
export interface PoolPlace {
  readonly pool: string;
  readonly section: Section;
  readonly lines: readonly ServerLine[];
  /** The numbers of the lines that are its own, from 1. */
  readonly numbers: ReadonlySet<number>;
  /** Between markers: then all of the lines are ours. */
  readonly marked: boolean;
}

/** Whatever stands first on one of our lines and is one of these begins a section. */
const sectionKeywords: ReadonlySet<string> = new Set(
  `backend cache crt-store defaults fcgi-app frontend global http-errors listen log-forward log-profile
   mailers peers program resolvers ring traces userlist`.split(/\s+/),
);

/** What gives a file its meaning beside its text. */
export interface ConfigSurroundings {
  /** The texts of the files that HAProxy loads before this one, and after it. */
  readonly before: readonly string[];
  readonly after: readonly string[];
  /** Those of HAProxy's process, which may be others than ours. */
  readonly variables: Environment;
}

/**
 * What concerns us of an HAProxy file: its sections and lines, read as HAProxy reads words, and the sections
 * of the files beside it. No full parser: conditions (`.if`) are passed over, so that all branches count, and
 * nothing is checked: that is the checker's part.
 */
export class ConfigText {
  readonly text: string;
  readonly surroundings: Partial<ConfigSurroundings>;
  readonly sections: readonly Section[];
  /** As they were asked for last. */
  #places: { readonly pools: readonly string[]; readonly found: readonly PoolPlace[] } | undefined;

  /** By default HAProxy loads this text alone, with our own variables. */
  constructor(text: string, surroundings: Partial<ConfigSurroundings> = {}) {
    this.text = text;
    this.surroundings = surroundings;
    this.sections = readSections(text, surroundings);
  }

  /** The path of the runtime socket: the first one that lets us change something, or else the first. */
  get statsSocket(): string | undefined {
    const sockets = this.global("stats")
      .filter(({ words }) => words[1] === "socket")
      .flatMap(({ words }) => {
        const path = unixPath(words[2] ?? "");
        return path === undefined ? [] : [{ path, level: words[words.indexOf("level") + 1] }];
      });
    return (sockets.find(({ level }) => level === "admin") ?? sockets[0])?.path;
  }

  /** Where HAProxy reads the state of servers when it starts; undefined: nowhere. */
  get stateFile(): string | undefined {
    const name = this.global("server-state-file").at(-1)?.words[1];
    if (name === undefined || name.startsWith("/")) return name;
    const base = this.global("server-state-base").at(-1)?.words[1];
    return base === undefined ? name : `${base}/${name}`;
  }

  /** Where a master writes its process id. */
  get pidFile(): string | undefined {
    return this.global("pidfile").at(-1)?.words[1];
  }

  get maxconn(): number | undefined {
    const count = Number(this.global("maxconn").at(-1)?.words[1]);
    return Number.isSafeInteger(count) ? count : undefined;
  }

  /** Every `bind` line of the file itself, in its order. */
  get binds(): readonly Directive[] {
    return this.sections
      .filter(({ isOwn, keyword }) => isOwn && (keyword === "frontend" || keyword === "listen"))
      .flatMap((section) => directivesOf(section, "bind"));
  }

  /** Every section that can have servers. */
  get backends(): readonly Section[] {
    return this.sections.filter(({ keyword }) => keyword === "backend" || keyword === "listen");
  }

  /**
   * The servers of these pools and the sections that they stand in. A pool is between its markers, or,
   * in a file without them, all of the backend that is called like it. Throws OperatorError if it is
   * nowhere, or where no server can be.
   */
  places(pools: readonly string[], file: string): readonly PoolPlace[] {
    if (this.#places?.pools !== pools) this.#places = { pools, found: this.#find(pools, file) };
    return this.#places.found;
  }

  #find(pools: readonly string[], file: string): readonly PoolPlace[] {
    const hasMarkers = /^[ \t]*# gossipd begin\b/m.test(this.text);
    if (!hasMarkers) return pools.map((pool) => this.#namedPlace(pool, file));
    const places = findBlocks(this.text, pools, { file }).map(({ name, line, lines }) => ({
      pool: name,
      section: this.#sectionAt(line, name, file),
      lines: parseServerLines(lines),
      numbers: new Set(lines.map((_, index) => line + 1 + index)),
      marked: true,
    }));
    return places.sort((one, other) => pools.indexOf(one.pool) - pools.indexOf(other.pool));
  }

  /** The lines of the section `global` that begin with a keyword. */
  global(keyword: string): readonly Directive[] {
    const globals = this.sections.filter((section) => section.keyword === "global");
    return globals.flatMap((section) => directivesOf(section, keyword));
  }

  #sectionAt(line: number, pool: string, file: string): Section {
    const section = this.sections.findLast((one) => one.isOwn && one.line < line);
    if (section !== undefined && this.backends.includes(section)) return section;
    const where = section === undefined ? "before every section" : `in "${headerOf(section)}"`;
    throw new OperatorError(
      `${file}, line ${line}: the markers of the pool ${pool} stand ${where}: move them into a backend or listen section`,
    );
  }

  #namedPlace(pool: string, file: string): PoolPlace {
    const section = this.backends.find(({ isOwn, name }) => isOwn && name === pool);
    if (section === undefined) {
      throw new OperatorError(
        `${file} has neither markers of the pool ${pool} nor a backend of that name: add the lines "# gossipd begin ${pool}" and "# gossipd end ${pool}" around its servers`,
      );
    }
    const all = this.text.split("\n");
    const numbers = directivesOf(section, "server").map(({ line }) => line);
    const lines = parseServerLines(numbers.map((line) => (all[line - 1] ?? "").replace(/\r$/, "")));
    return { pool, section, lines, numbers: new Set(numbers), marked: false };
  }
}

/** The lines of a section that begin with a keyword. */
export function directivesOf(section: Section | undefined, keyword: string): readonly Directive[] {
  return section?.directives.filter(({ words }) => words[0] === keyword) ?? [];
}

/** The last directive of a section that begins with a keyword, or of the defaults for it. */
export function settingOf(section: Section, keyword: string): Directive | undefined {
  return directivesOf(section, keyword).at(-1) ?? directivesOf(section.defaults, keyword).at(-1);
}

export function headerOf({ keyword, name }: Section): string {
  return `${keyword} ${name}`.trimEnd();
}

/** The path of an address of a UNIX socket in the file system; undefined if it is another one. */
export function unixPath(address: string): string | undefined {
  const path = address.replace(/^unix@/, "");
  return path.startsWith("/") || path !== address ? path : undefined;
}

/** As one text: what a file defines counts in all that are loaded after it. */
function readSections(own: string, surroundings: Partial<ConfigSurroundings>): Section[] {
  const { before = [], after = [], variables = process.env } = surroundings;
  const sections: Section[] = [];
  const known = { ...variables };
  for (const [place, text] of [...before, own, ...after].entries()) {
    const isOwn = place === before.length;
    let directives: Directive[] | undefined;
    for (const [index, line] of text.split("\n").entries()) {
      const words = expandWords(line, known);
      const [keyword, name = "", ...rest] = words;
      if (keyword === undefined) continue;
      if (sectionKeywords.has(keyword)) {
        const defaults = keyword === "defaults" ? undefined : defaultsOf(sections, rest);
        directives = [];
        sections.push({ keyword, name, isOwn, line: index + 1, directives, defaults });
      } else if (directives !== undefined) {
        directives.push({ line: index + 1, words });
        if (sections.at(-1)?.keyword === "global") setVariable(words, known);
      }
    }
  }
  return sections;
}

/** The one that it names by `from`, or the last one before it. */
function defaultsOf(sections: readonly Section[], rest: readonly string[]): Section | undefined {
  const all = sections.filter(({ keyword }) => keyword === "defaults");
  const from = rest[0] === "from" ? rest[1] : undefined;
  return from === undefined ? all.at(-1) : all.findLast(({ name }) => name === from);
}

function setVariable(words: readonly string[], known: Record<string, string | undefined>): void {
  const [keyword, name = "", value = ""] = words;
  if (keyword === "setenv" || (keyword === "presetenv" && known[name] === undefined)) {
    known[name] = value;
  } else if (keyword === "unsetenv") {
    for (const one of words.slice(1)) known[one] = undefined;
  }
}

/** Bounds what one line can make us look at. */
const longestLine = 64 * 1024;

/** `$NAME` or `${NAME}`, with `${NAME-default}` as HAProxy 2.4 and later know it. */
const variable = /\$(?:([A-Za-z_]\w*)|\{([A-Za-z_.]\w*)(?:\[\*\])?(?:-([^}]*))?\})/.source;

/** A part of a word that is not taken as it is: a sign behind `\`, or a text in single or in double quotes. */
const quoting = new RegExp(String.raw`\\(.)|'([^']*)'?|"((?:\\.|${variable}|[^"])*)"?`, "gs");
const wordOrComment = new RegExp(String.raw`(?:${quoting.source}|[^\s#])+|#.*`, "gs");

/** What is replaced in double quotes: one of three signs behind `\`, or a variable. */
const inDoubleQuotes = new RegExp(String.raw`\\(["\\$])|${variable}`, "g");

const escapes: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };

/**
 * The words of a line as HAProxy reads them (its manual, section 2.2): between white space, with quotes
 * and `\` resolved and without a comment; variables are replaced in double quotes and nowhere else.
 * What does not end (a quote) ends with the line. `${LIST[*]}` stays one word.
 */
export function expandWords(line: string, variables: Environment): readonly string[] {
  const expand = (_: string, sign?: string, bare?: string, braced = "", otherwise = ""): string =>
    sign ?? variables[bare ?? braced] ?? otherwise;
  const unquote = (_: string, sign?: string, single?: string, double = ""): string => {
    if (sign !== undefined) return escapes[sign] ?? sign;
    return single ?? double.replace(inDoubleQuotes, expand);
  };
  const all = line.slice(0, longestLine).match(wordOrComment) ?? [];
  const words = all.filter((word) => !word.startsWith("#"));
  // Hardly any of a file's thousands of lines has something to resolve.
  return /['"\\]/.test(line) ? words.map((word) => word.replace(quoting, unquote)) : words;
}
