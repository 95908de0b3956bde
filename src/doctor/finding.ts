import { shellQuoteIfNeeded } from "../base/shell-words.js";

/**
 * Check names, ordered from cause to effect. When several checks fail, the earliest is the most
 * likely root cause.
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

/** Outcome of a check. `skipped` means that it could not run or did not apply. */
export type Result = "ok" | "warn" | "fail" | "skipped";

/**
 * The result of one check. Its strings may contain untrusted input and must be escaped when
 * printed.
 */
export interface Finding {
  readonly check: CheckName;
  /** Subject of the check, such as `handler /etc/gossipd/haproxy.sh`. */
  readonly about: string;
  readonly result: Result;
  /** One-line summary of the result. */
  readonly found: string;
  /** The cause, or null if it is obvious or unknown. */
  readonly cause: string | null;
  /** Commands to run or changes to make, one per line. Empty if no action is needed. */
  readonly remedy: readonly string[];
}

export type Found = readonly Finding[];

export interface Details {
  readonly cause?: string | undefined;
  readonly remedy?: string | readonly string[];
}

/**
 * Collects the findings of one check about one subject. Each method that adds a finding returns all
 * findings so far.
 */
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

  /**
   * Returns a child collector for another subject. Its findings are also added to this collector.
   */
  about(about: string, check = this.#check): Findings {
    return new Findings(check, about, this);
  }

  include(found: Found): Found {
    this.all.push(...found);
    this.#parent?.include(found);
    return this.all;
  }

  /** Adds an `ok` finding unless there is a warning or failure, and returns all findings. */
  orOk(found: string): Found {
    return this.hasFaults ? this.all : this.ok(found);
  }

  /** Whether any finding is a warning or a failure. */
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

/** Joins the first `limit` names with commas. */
export function nameList(some: readonly { readonly name: string }[], most = some.length): string {
  const names = some.slice(0, most).map(({ name }) => name);
  return names.join(", ");
}

/** Quotes a path for the shell and ensures that it cannot be mistaken for a flag. */
export function pathWord(path: string): string {
  return shellQuoteIfNeeded(notFlag(path));
}

/** Prefixes a path that starts with `-` with `./`. */
export function notFlag(path: string): string {
  return path.startsWith("-") ? `./${path}` : path;
}

/**
 * Quotes a positional argument for a command that supports `--`, as gossipd's commands do. Node
 * names are untrusted, so a member could be called `-prune`.
 */
export function operand(text: string): string {
  return text.startsWith("-") ? `-- ${shellQuoteIfNeeded(text)}` : shellQuoteIfNeeded(text);
}
