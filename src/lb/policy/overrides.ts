import { OperatorError } from "../../base/errors.js";
import type { Instant, Millis } from "../../base/units.js";
import { type Admission, admissions } from "../model.js";
import { oneLine, readNodeName } from "../values.js";
import type { PolicyOrder } from "./decision.js";
import { objectsIn, readSpan } from "./memory.js";

interface Override {
  readonly admission: Admission;
  /** Expiry time, or undefined if the override lasts until it is cleared. */
  readonly until: Instant | undefined;
}

/**
 * Maximum number of overrides. Needing more indicates that the configuration should change instead.
 */
const maxOverrides = 256;

/**
 * Per-member admin states set by the operator, which take precedence over the state that a member
 * requests.
 */
export class Overrides {
  /** Overrides by member name, at most {@link maxOverrides}. */
  readonly #byNode = new Map<string, Override>();

  /** Sets or clears an override and returns a one-line result. Throws OperatorError. */
  order(now: Instant, { admission, node, until }: PolicyOrder & { kind: "override" }): string {
    if (admission === "none") {
      const done = this.#byNode.delete(node)
        ? "the override is taken back"
        : "there is no override";
      return `${oneLine(node)}: ${done}`;
    }
    const { fault } = readNodeName(node);
    if (fault !== undefined) throw new OperatorError(`override: ${fault}`);
    this.expire(now);
    if (!this.#byNode.has(node) && this.#byNode.size >= maxOverrides) {
      throw new OperatorError(`there are ${maxOverrides} overrides already; take one back first`);
    }
    this.#byNode.set(node, { admission, until });
    const end = until === undefined ? "until it is taken back" : `for ${until - now} ms`;
    return `${node}: ${admission}, ${end}`;
  }

  of(node: string): Admission | undefined {
    return this.#byNode.get(node)?.admission;
  }

  /** Removes expired overrides and returns the expiry times of the rest. */
  expire(now: Instant): readonly (Instant | undefined)[] {
    for (const [node, { until }] of this.#byNode) {
      if (until !== undefined && until <= now) this.#byNode.delete(node);
    }
    return Array.from(this.#byNode.values(), ({ until }) => until);
  }

  memory(now: Instant): unknown {
    return Array.from(this.#byNode, ([node, { admission, until }]) =>
      until === undefined ? { node, admission } : { node, admission, left: until - now },
    );
  }

  /** Restores the output of {@link serialize}, skipping invalid entries. */
  restore(now: Instant, elapsed: Millis, remembered: unknown): void {
    for (const item of objectsIn(remembered, maxOverrides)) {
      const node = readNodeName(String(item.node));
      const admission = admissions.find((one) => one === item.admission);
      const left = readSpan(item.left);
      if (node.fault !== undefined || admission === undefined) continue;
      if (item.left !== undefined && left === undefined) continue;
      const until = left === undefined ? undefined : now + left - elapsed;
      this.#byNode.set(node.value, { admission, until });
    }
  }
}
