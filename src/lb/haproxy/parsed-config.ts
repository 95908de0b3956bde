import { OperatorError } from "../../base/errors.js";
import type { Environment } from "../../system/process-group.js";
import { findManagedBlocks } from "../file/marker.js";
import { parseServerLines, type ServerLine } from "./server-lines.js";

/** A config line that is neither blank nor a comment. */
export interface ConfigDirective {
  /** 1-based line number. */
  readonly line: number;
  /** The tokens of the line (at least one), with quotes and variables resolved. */
  readonly words: readonly string[];
}

export interface ConfigSection {
  /** The section type, such as `global`, `defaults`, `frontend`, `backend` or `listen`. */
  readonly keyword: string;
  readonly name: string;
  /** Whether the section is in the managed file. If not, its line numbers refer to another file. */
  readonly isInManagedFile: boolean;
  /** 1-based line number of the section header. */
  readonly line: number;
  readonly directives: readonly ConfigDirective[];
  /** The `defaults` section that this section inherits from. */
  readonly defaults: ConfigSection | undefined;
}

/** The location of a pool's servers in the config file. */
export interface PoolLocation {
  readonly pool: string;
  readonly section: ConfigSection;
  readonly lines: readonly ServerLine[];
  /** 1-based numbers of the lines that belong to the pool. */
  readonly lineNumbers: ReadonlySet<number>;
  /** Whether the pool is delimited by markers, in which case all of its lines are managed. */
  readonly marked: boolean;
}

/** Keywords that start a section when they are the first token of a line. */
const sectionKeywords: ReadonlySet<string> = new Set(
  `backend cache crt-store defaults fcgi-app frontend global http-errors listen log-forward log-profile
   mailers peers program resolvers ring traces userlist`.split(/\s+/),
);

/** The other files and the environment that affect how HAProxy interprets a config file. */
export interface HaproxyConfigContext {
  /** Contents of the files that HAProxy loads before and after this one. */
  readonly before: readonly string[];
  readonly after: readonly string[];
  /** Environment of the HAProxy process, which may differ from ours. */
  readonly variables: Environment;
}

/**
 * The sections and directives of an HAProxy config file and of the files loaded with it, tokenised
 * as HAProxy does.
 *
 * This is not a full parser. Conditionals (`.if`) are ignored, so all branches count, and
 * validation is left to `haproxy -c`.
 */
export class ParsedHaproxyConfig {
  readonly text: string;
  readonly context: Partial<HaproxyConfigContext>;
  readonly sections: readonly ConfigSection[];
  /** Memoises the last call to `locatePools`. */
  #poolCache:
    | { readonly pools: readonly string[]; readonly locations: readonly PoolLocation[] }
    | undefined;

  /**
   * By default, assumes that HAProxy loads only this text, with the environment of this process.
   */
  constructor(text: string, context: Partial<HaproxyConfigContext> = {}) {
    this.text = text;
    this.context = context;
    this.sections = parseSections(text, context);
  }

  /** Path of the first admin-level runtime socket, or else of the first runtime socket. */
  get statsSocket(): string | undefined {
    const sockets = this.global("stats")
      .filter(({ words }) => words[1] === "socket")
      .flatMap(({ words }) => {
        const path = parseUnixSocketPath(words[2] ?? "");
        return path === undefined ? [] : [{ path, level: words[words.indexOf("level") + 1] }];
      });
    return (sockets.find(({ level }) => level === "admin") ?? sockets[0])?.path;
  }

  /**
   * Path of the server state file that HAProxy reads at startup, or undefined if none is
   * configured.
   */
  get stateFile(): string | undefined {
    const name = this.global("server-state-file").at(-1)?.words[1];
    if (name === undefined || name.startsWith("/")) return name;
    const base = this.global("server-state-base").at(-1)?.words[1];
    return base === undefined ? name : `${base}/${name}`;
  }

  /** Path of the master's PID file. */
  get pidFile(): string | undefined {
    return this.global("pidfile").at(-1)?.words[1];
  }

  get maxconn(): number | undefined {
    const count = Number(this.global("maxconn").at(-1)?.words[1]);
    return Number.isSafeInteger(count) ? count : undefined;
  }

  /** The `bind` directives of the managed file, in order. */
  get binds(): readonly ConfigDirective[] {
    return this.sections
      .filter(
        ({ isInManagedFile, keyword }) =>
          isInManagedFile && (keyword === "frontend" || keyword === "listen"),
      )
      .flatMap((section) => findDirectives(section, "bind"));
  }

  /** The `backend` and `listen` sections. */
  get backends(): readonly ConfigSection[] {
    return this.sections.filter(({ keyword }) => keyword === "backend" || keyword === "listen");
  }

  /**
   * Locates each pool by its markers or, in a file without markers, as the whole backend of the
   * same name. Throws OperatorError if a pool is missing or lies outside a backend.
   */
  locatePools(pools: readonly string[], file: string): readonly PoolLocation[] {
    if (this.#poolCache?.pools !== pools)
      this.#poolCache = { pools, locations: this.#findPools(pools, file) };
    return this.#poolCache.locations;
  }

  #findPools(pools: readonly string[], file: string): readonly PoolLocation[] {
    const hasMarkers = /^[ \t]*# gossipd begin\b/m.test(this.text);
    if (!hasMarkers) return pools.map((pool) => this.#locateByBackendName(pool, file));
    const locations = findManagedBlocks(this.text, pools, { file }).map(
      ({ name, line, lines }) => ({
        pool: name,
        section: this.#sectionAt(line, name, file),
        lines: parseServerLines(lines),
        lineNumbers: new Set(lines.map((_, index) => line + 1 + index)),
        marked: true,
      }),
    );
    return locations.sort((a, b) => pools.indexOf(a.pool) - pools.indexOf(b.pool));
  }

  /** Returns the directives in the `global` sections that start with `keyword`. */
  global(keyword: string): readonly ConfigDirective[] {
    const globals = this.sections.filter((section) => section.keyword === "global");
    return globals.flatMap((section) => findDirectives(section, keyword));
  }

  #sectionAt(line: number, pool: string, file: string): ConfigSection {
    const section = this.sections.findLast(
      (candidate) => candidate.isInManagedFile && candidate.line < line,
    );
    if (section !== undefined && this.backends.includes(section)) return section;
    const position =
      section === undefined ? "before the first section" : `in "${formatSectionHeader(section)}"`;
    throw new OperatorError(
      `${file}, line ${line}: the markers for pool ${pool} are ${position}; move them into a backend or listen section`,
    );
  }

  #locateByBackendName(pool: string, file: string): PoolLocation {
    const section = this.backends.find(
      ({ isInManagedFile, name }) => isInManagedFile && name === pool,
    );
    if (section === undefined) {
      throw new OperatorError(
        `${file} has no markers or backend for pool ${pool}; add the lines "# gossipd begin ${pool}" and "# gossipd end ${pool}" around its servers`,
      );
    }
    const textLines = this.text.split("\n");
    const numbers = findDirectives(section, "server").map(({ line }) => line);
    const lines = parseServerLines(
      numbers.map((line) => (textLines[line - 1] ?? "").replace(/\r$/, "")),
    );
    return { pool, section, lines, lineNumbers: new Set(numbers), marked: false };
  }
}

/** Returns the directives in a section that start with `keyword`. */
export function findDirectives(
  section: ConfigSection | undefined,
  keyword: string,
): readonly ConfigDirective[] {
  return section?.directives.filter(({ words }) => words[0] === keyword) ?? [];
}

/**
 * Returns the last directive with `keyword` in a section, falling back to its `defaults` section.
 */
export function findEffectiveDirective(
  section: ConfigSection,
  keyword: string,
): ConfigDirective | undefined {
  return (
    findDirectives(section, keyword).at(-1) ?? findDirectives(section.defaults, keyword).at(-1)
  );
}

export function formatSectionHeader({ keyword, name }: ConfigSection): string {
  return `${keyword} ${name}`.trimEnd();
}

/** Returns the file system path of a UNIX socket address, or undefined for other address types. */
export function parseUnixSocketPath(address: string): string | undefined {
  const path = address.replace(/^unix@/, "");
  return path.startsWith("/") || path !== address ? path : undefined;
}

/** Parses all files in load order, because definitions in one file apply to the later files. */
function parseSections(
  managedText: string,
  context: Partial<HaproxyConfigContext>,
): ConfigSection[] {
  const { before = [], after = [], variables = process.env } = context;
  const sections: ConfigSection[] = [];
  const env = { ...variables };
  for (const [fileIndex, text] of [...before, managedText, ...after].entries()) {
    const isInManagedFile = fileIndex === before.length;
    let directives: ConfigDirective[] | undefined;
    for (const [index, line] of text.split("\n").entries()) {
      const words = tokenizeHaproxyLine(line, env);
      const [keyword, name = "", ...rest] = words;
      if (keyword === undefined) continue;
      if (sectionKeywords.has(keyword)) {
        const defaults = keyword === "defaults" ? undefined : findDefaultsSection(sections, rest);
        directives = [];
        sections.push({ keyword, name, isInManagedFile, line: index + 1, directives, defaults });
      } else if (directives !== undefined) {
        directives.push({ line: index + 1, words });
        if (sections.at(-1)?.keyword === "global") setVariable(words, env);
      }
    }
  }
  return sections;
}

/** Returns the `defaults` section named by `from`, or else the most recent one. */
function findDefaultsSection(
  sections: readonly ConfigSection[],
  rest: readonly string[],
): ConfigSection | undefined {
  const all = sections.filter(({ keyword }) => keyword === "defaults");
  const from = rest[0] === "from" ? rest[1] : undefined;
  return from === undefined ? all.at(-1) : all.findLast(({ name }) => name === from);
}

function setVariable(words: readonly string[], env: Record<string, string | undefined>): void {
  const [keyword, name = "", value = ""] = words;
  if (keyword === "setenv" || (keyword === "presetenv" && env[name] === undefined)) {
    env[name] = value;
  } else if (keyword === "unsetenv") {
    for (const unsetName of words.slice(1)) env[unsetName] = undefined;
  }
}

/** Maximum length of a config line. Longer lines are truncated to bound the parsing cost. */
const maxLineLength = 64 * 1024;

/** Matches `$NAME`, `${NAME}` and, as in HAProxy 2.4 and later, `${NAME-default}`. */
const variable = /\$(?:([A-Za-z_]\w*)|\{([A-Za-z_.]\w*)(?:\[\*\])?(?:-([^}]*))?\})/.source;

/** Matches a backslash escape or a single- or double-quoted string. */
const quoting = new RegExp(String.raw`\\(.)|'([^']*)'?|"((?:\\.|${variable}|[^"])*)"?`, "gs");
const wordOrComment = new RegExp(String.raw`(?:${quoting.source}|[^\s#])+|#.*`, "gs");

/**
 * Matches the substitutions inside double quotes: an escaped quote, backslash or dollar sign, or a
 * variable.
 */
const inDoubleQuotes = new RegExp(String.raw`\\(["\\$])|${variable}`, "g");

const escapes: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };

/**
 * Tokenises a line as HAProxy does (configuration manual, section 2.2). Resolves quotes and
 * escapes, strips comments, and expands variables only inside double quotes. An unterminated quote
 * ends at the end of the line. `${LIST[*]}` stays a single token.
 */
export function tokenizeHaproxyLine(line: string, variables: Environment): readonly string[] {
  const expand = (_: string, escaped?: string, bare?: string, braced = "", fallback = ""): string =>
    escaped ?? variables[bare ?? braced] ?? fallback;
  const unquote = (_: string, escaped?: string, single?: string, double = ""): string => {
    if (escaped !== undefined) return escapes[escaped] ?? escaped;
    return single ?? double.replace(inDoubleQuotes, expand);
  };
  const all = line.slice(0, maxLineLength).match(wordOrComment) ?? [];
  const words = all.filter((word) => !word.startsWith("#"));
  // Fast path: very few of a file's thousands of lines contain quotes or escapes.
  return /['"\\]/.test(line) ? words.map((word) => word.replace(quoting, unquote)) : words;
}
