import { undrainedDescription } from "../../base/cluster/departure.ts";
import type { MemberExplanation } from "../../observe/why/explain.ts";

/** Describes the departure of the member `name`, which has not drained, and where to look next. */
export function explainUndrained(name: string): {
  readonly summary: string;
  readonly advice: string;
} {
  return {
    summary: `${name} ${undrainedDescription}.`,
    advice: `Read the log of ${name}. If it is retired, forget it with "gossipd force-leave -prune".`,
  };
}

/** Corrects the diagnosis of the latest leave. The histories have no tags, so they cannot show a drain. */
export function markLeaveUndrained(
  explanation: MemberExplanation,
  name: string,
): MemberExplanation {
  const [newest, ...earlier] = explanation.incidents;
  if (newest?.diagnosis.cause !== "left") return explanation;
  const diagnosis = { ...newest.diagnosis, ...explainUndrained(name) };
  return { ...explanation, incidents: [{ ...newest, diagnosis }, ...earlier] };
}
