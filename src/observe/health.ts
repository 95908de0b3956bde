import { escapeControlCharacters } from "../base/text/escape-controls.ts";
import { pluralize } from "../base/text/format-text.ts";
import type { LocalAgentInfo } from "./member-info.ts";

/** The inputs of an agent health check. */
export interface AgentHealthInput {
  readonly name: string;
  /** Value of the agent's `state` tag, or an empty string if it has none. */
  readonly state: string;
  /** The agent's own status, or undefined for a Serf agent, which does not report it. */
  readonly self:
    | Pick<
        LocalAgentInfo,
        | "joined"
        | "isolated"
        | "addressConflicts"
        | "members"
        | "hasReadinessChecks"
        | "unreadyReason"
      >
    | undefined;
}

/**
 * Returns an exit code and a one-line summary of an agent's health. With `requireReady`, the agent
 * must also be ready for traffic.
 */
export function evaluateAgentHealth(
  input: AgentHealthInput,
  requireReady: boolean,
): { code: 0 | 1; text: string } {
  const problem = findHealthProblem(input, requireReady);
  const description = problem === undefined ? `healthy: ${describeHealth(input)}` : problem;
  const text = `${escapeControlCharacters(input.name)} is ${escapeControlCharacters(description)}`;
  return { code: problem === undefined ? 0 : 1, text };
}

/**
 * Describes why the agent is unhealthy or not ready, or returns undefined if there is no problem.
 * The text completes the sentence "NAME is ...".
 */
function findHealthProblem(
  { self, state }: AgentHealthInput,
  requireReady: boolean,
): string | undefined {
  if (self?.joined === false) return "unhealthy: not joined to the cluster";
  if (state === "starting") {
    const reason = self?.unreadyReason === undefined ? "" : `: ${self.unreadyReason}`;
    return `unhealthy: the application is not passing its readiness checks (state starting)${reason}`;
  }
  // Only `draining` and `maint` count as not ready, so that a `state` tag that is used for another
  // purpose cannot fail a readiness probe.
  if (requireReady && (state === "draining" || state === "maint")) {
    return `not ready: its state is ${state}`;
  }
  return undefined;
}

function describeHealth({ self, state }: AgentHealthInput): string {
  const membership =
    self === undefined ? "responding to RPC" : `${pluralize(self.members.alive, "member")} alive`;
  const isolation = self?.isolated === true ? ", but no peer is reachable" : "";
  // A conflict does not fail the check, because the other member may be the misconfigured one, and
  // a failed check can take this one out of service.
  const [rival] = self?.addressConflicts ?? [];
  const conflict =
    rival &&
    `, but ${rival} advertises this agent's address and is unreachable (run gossipd doctor)`;
  const scope =
    self?.hasReadinessChecks === false ? "; it has no readiness check for an application" : "";
  return `${membership}${conflict ?? isolation}${state === "" ? "" : `, state ${state}`}${scope}`;
}
