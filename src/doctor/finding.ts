import { shellWord } from "../base/shell-words.js";

/**
 * What can be found wrong, from causes to what comes of them: of several faults the first in this order is
 * the likeliest root of the others.
 */
export const causalOrder = [
  "service",
  "application",
  "config",
  "ports",
  "agent",
  "restart",
  "seeds",
  "keys",
  "reach",
  "split",
  "members",
  "names",
  "handler",
  "handler-runs",
  "proxy-program",
  "proxy-config",
  "proxy-files",
  "pool-members",
  "backend",
  "proxy-process",
  "reload",
  "balancer",
  "pool",
  "virtual-ip",
  "keepalived",
  "clock",
] as const;

export type CheckName = (typeof causalOrder)[number];

/** `skipped`: it could not be looked at, or there was nothing to look at. */
export type Result = "ok" | "warn" | "fail" | "skipped";

/** One thing that was checked. Texts may hold what others wrote: what prints them escapes them. */
export interface Finding {
  readonly check: CheckName;
  /** What was checked: `handler /etc/gossipd/haproxy.sh`. */
  readonly about: string;
  readonly result: Result;
  /** What was found, in one line. */
  readonly found: string;
  /** Why it is so; null if that is clear or unknown. */
  readonly cause: string | null;
  /** Commands to type and lines to change, each in a line of its own; empty if nothing is to be done. */
  readonly remedy: readonly string[];
}

/** What was found in one part of a system. */
export type Found = readonly Finding[];

export interface Details {
  readonly cause?: string | undefined;
  /** One line, or several. */
  readonly remedy?: string | readonly string[];
}

/** Collects the findings of one check about one thing. Each method that adds one returns all of them. */
export class Findings {
  readonly all: Finding[] = [];
  readonly ok = this.#adding("ok");
  readonly warn = this.#adding("warn");
  readonly fail = this.#adding("fail");
  readonly skip = this.#adding("skipped");
  readonly #check: CheckName;
  readonly #about: string;
  readonly #parent: Findings | undefined;

  constructor(check: CheckName, about: string, parent?: Findings) {
    this.#check = check;
    this.#about = about;
    this.#parent = parent;
  }

  /** Findings about another thing, which count among these as well. */
  about(about: string, check = this.#check): Findings {
    return new Findings(check, about, this);
  }

  include(found: Found): Found {
    this.all.push(...found);
    this.#parent?.include(found);
    return this.all;
  }

  /** All findings; if none is a fault, with one that says what is well. */
  orOk(found: string): Found {
    return this.hasFaults ? this.all : this.ok(found);
  }

  /** True if something is to be done. */
  get hasFaults(): boolean {
    return this.all.some(({ result }) => result === "fail" || result === "warn");
  }

  #adding(result: Result) {
    return (found: string, { cause, remedy = [] }: Details = {}): Found => {
      const what = { check: this.#check, about: this.#about, result, found };
      return this.include([{ ...what, cause: cause ?? null, remedy: [remedy].flat() }]);
    };
  }
}

export function asWarning(finding: Finding): Finding {
  return finding.result === "fail" ? { ...finding, result: "warn" } : finding;
}

/** The first few names, for a sentence. */
export function nameList(some: readonly { readonly name: string }[], most = some.length): string {
  const names = some.slice(0, most).map(({ name }) => name);
  return names.join(", ");
}

/** A path as one word of a command line, which no command takes for a flag. */
export function pathWord(path: string): string {
  return shellWord(notFlag(path));
}

/** The same path, but not beginning with `-`. */
export function notFlag(path: string): string {
  return path.startsWith("-") ? `./${path}` : path;
}

/**
 * An operand as a word behind the flags of a command that lets `--` end its flags, as ours do.
 * Members choose their names: one may be called `-prune`.
 */
export function operand(text: string): string {
  return text.startsWith("-") ? `-- ${shellWord(text)}` : shellWord(text);
}
