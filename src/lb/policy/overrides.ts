import { OperatorError } from "../../base/errors.js";
import type { Instant, Millis } from "../../base/units.js";
import { type Admission, admissions } from "../model.js";
import { oneLine, readNodeName } from "../values.js";
import type { PolicyOrder } from "./decision.js";
import { objectsIn, readSpan } from "./memory.js";

interface Override {
  readonly admission: Admission;
  /** undefined: until it is taken back. */
  readonly until: Instant | undefined;
}

/** More are refused: an operator who needs them wants another configuration. */
const maxOverrides = 256;

/** What the operator said of single members, whatever they say themselves. */
export class Overrides {
  /** At most {@link maxOverrides}. */
  readonly #byNode = new Map<string, Override>();

  /** Sets or takes back an override, and says so in one line. Throws OperatorError. */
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

  /** Drops what is over; returns when the others will be. */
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

  /** Takes what {@link memory} gave, and leaves out what it cannot read. */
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
