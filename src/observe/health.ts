import { escapeControls } from "../base/escape-controls.js";
import { counted } from "../base/phrases.js";
import type { SelfInfo } from "./member-info.js";

/** What a health check looks at. */
export interface HealthFacts {
  readonly name: string;
  /** The agent's tag of that name; empty if it has none. */
  readonly state: string;
  /** undefined: it is one of Serf's, which does not tell. */
  readonly self: Pick<SelfInfo, "joined" | "isolated" | "members"> | undefined;
}

/** Whether an agent is well, as an exit code and one line; with `mustBeReady` also whether it takes traffic. */
export function verdictOn(facts: HealthFacts, mustBeReady: boolean): { code: 0 | 1; text: string } {
  const fault = healthFault(facts, mustBeReady);
  const words = fault === undefined ? `healthy: ${describeHealth(facts)}` : `not ${fault}`;
  const text = `${escapeControls(facts.name)} is ${escapeControls(words)}`;
  return { code: fault === undefined ? 0 : 1, text };
}

/** What stands after "NAME is not"; undefined if all is well. */
function healthFault({ self, state }: HealthFacts, mustBeReady: boolean): string | undefined {
  if (self?.joined === false) return "healthy: nobody whom it is to join has answered yet";
  if (state === "starting") {
    return "healthy: its state is starting, the application has not passed its checks";
  }
  // Only the states that the help names: a probe must not fail for a tag `state` of the user's own.
  if (mustBeReady && (state === "draining" || state === "maint")) {
    return `ready: its state is ${state}`;
  }
  return undefined;
}

function describeHealth({ self, state }: HealthFacts): string {
  const company =
    self === undefined ? "it answers" : `${counted(self.members.alive, "member")} alive`;
  const silence = self?.isolated === true ? ", but it hears nobody" : "";
  return `${company}${silence}${state === "" ? "" : `, state ${state}`}`;
}
