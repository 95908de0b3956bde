import type { BenchAgent } from "./bench-agent.ts";

export type ChangeKind = "join" | "leave" | "failed";

/** A membership change logged by an agent. */
export interface Change {
  readonly kind: ChangeKind;
  readonly member: string;
}

/** A change observed by {@link MemberWatcher}. `at` is on the benchmark's clock. */
export interface ObservedChange extends Change {
  readonly viewer: string;
  readonly at: number;
}

const changeKinds: Readonly<Record<string, ChangeKind>> = {
  Join: "join",
  Leave: "leave",
  Failed: "failed",
};

/** Parses a membership change from a log line. Returns undefined for any other line. */
export function parseChange(line: string): Change | undefined {
  const match = /serf: EventMember(\w+)(?: \(forced\))?: (\S+)/.exec(line);
  const kind = changeKinds[match?.[1] ?? ""];
  return kind === undefined ? undefined : { kind, member: match?.[2] as string };
}

/**
 * Collects the membership changes of all agents on a single clock. It reads the log, which both
 * implementations write immediately. Handlers and event streams would lag by a second because of
 * event coalescing.
 */
export class MemberWatcher {
  readonly #listeners = new Set<(change: ObservedChange) => void>();

  async attach(agent: BenchAgent): Promise<void> {
    await agent.client.monitor("INFO", (line) => {
      if (this.#listeners.size === 0) return;
      const change = parseChange(line);
      if (change === undefined) return;
      const observed = { ...change, viewer: agent.name, at: performance.now() };
      for (const listener of this.#listeners) listener(observed);
    });
  }

  /** Registers a listener and returns a function that removes it. */
  listen(listener: (change: ObservedChange) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}
