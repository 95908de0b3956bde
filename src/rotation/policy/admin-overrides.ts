import { OperatorError } from "../../base/errors.ts";
import * as json from "../../base/json/json-schema.ts";
import { formatDuration } from "../../base/time/duration.ts";
import type { Instant, Millis } from "../../base/units.ts";
import { type AdminState, adminStates } from "../model/desired-state.ts";
import { sanitizeLine, validateNodeName } from "../model/validation.ts";
import type { PoolCandidate, RequestedServerState, ServiceEndpoint } from "./candidates.ts";
import type { PolicyCommand } from "./decision.ts";
import { parseSavedList, savedDuration, validatedBy } from "./saved-state.ts";

interface Override {
  readonly admission: AdminState;
  /** Expiry time, or undefined if the override lasts until it is cleared. */
  readonly until: Instant | undefined;
}

/** Maximum number of overrides per balancer. Larger changes belong in the configuration. */
const maxOverrides = 256;

const savedOverride = json.object({
  node: validatedBy(validateNodeName),
  admission: json.oneOf(...adminStates),
  left: savedDuration.optional,
});

/**
 * Per-member admin states set by the operator, which take precedence over the state that a member
 * requests.
 */
export class AdminOverrides {
  /** Overrides by member name, at most {@link maxOverrides}. */
  readonly #byNode = new Map<string, Override>();

  /** Sets or clears an override and returns a one-line result. Throws OperatorError. */
  apply(now: Instant, { admission, node, until }: PolicyCommand & { kind: "override" }): string {
    if (admission === "none") {
      const outcome = this.#byNode.delete(node) ? "override removed" : "no override to remove";
      return `${sanitizeLine(node)}: ${outcome}`;
    }
    const { error } = validateNodeName(node);
    if (error !== undefined) throw new OperatorError(`override: ${error}`);
    this.expire(now);
    if (!this.#byNode.has(node) && this.#byNode.size >= maxOverrides) {
      throw new OperatorError(
        `too many overrides (the limit is ${maxOverrides}); remove one with "gossipd lb override MEMBER none"`,
      );
    }
    this.#byNode.set(node, { admission, until });
    const lifetime =
      until === undefined ? "until the override is removed" : `for ${formatLifetime(until - now)}`;
    return `${node}: set to ${admission} ${lifetime}`;
  }

  /** Returns true if an override forces the server to be ready. */
  isForced({ node }: ServiceEndpoint): boolean {
    return this.#byNode.get(node)?.admission === "ready";
  }

  /** Returns the admin state of an override that takes the server out of rotation, if any. */
  getRemoval({ node }: ServiceEndpoint): "drain" | "out" | undefined {
    const admission = this.#byNode.get(node)?.admission;
    return admission === "ready" ? undefined : admission;
  }

  /** Returns a member's requested state with any override applied. */
  resolve(candidate: PoolCandidate): RequestedServerState {
    if (this.isForced(candidate)) return "ready";
    const { requestedState } = candidate;
    return this.getRemoval(candidate) && requestedState !== "failed" ? "draining" : requestedState;
  }

  /** Removes expired overrides and returns the expiry times of the rest. */
  expire(now: Instant): readonly (Instant | undefined)[] {
    for (const [node, { until }] of this.#byNode) {
      if (until !== undefined && until <= now) this.#byNode.delete(node);
    }
    return Array.from(this.#byNode.values(), ({ until }) => until);
  }

  serialize(now: Instant): unknown {
    return Array.from(this.#byNode, ([node, { admission, until }]) =>
      until === undefined ? { node, admission } : { node, admission, left: until - now },
    );
  }

  /** Restores the output of {@link serialize}, skipping invalid entries. */
  restore(now: Instant, elapsed: Millis, saved: unknown): void {
    for (const { node, admission, left } of parseSavedList(saved, savedOverride, maxOverrides)) {
      const until = left === undefined ? undefined : now + left - elapsed;
      this.#byNode.set(node, { admission, until });
    }
  }
}

/**
 * Formats an override's remaining lifetime. Values of a second or more are rounded up to whole
 * seconds, which hides the command's transit time.
 */
function formatLifetime(remaining: Millis): string {
  return formatDuration(
    remaining < 1_000 ? Math.round(remaining) : Math.ceil(remaining / 1_000) * 1_000,
  );
}
