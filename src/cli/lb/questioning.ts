import { compareStrings, sortedByKey } from "../../base/compare-texts.js";
import { OperatorError, withPrefixAsync } from "../../base/errors.js";
import { balancerTag } from "../../base/member.js";
import type { Bytes } from "../../base/units.js";
import type { lbQueryNames } from "../../lb/questions.js";
import { collectResponses } from "../../rpc/ask-members.js";
import type { RpcClient } from "../../rpc/client.js";
import { aliveNames, membersOf } from "../asking.js";
import { type Arguments, flags } from "../command.js";

export const askOptions = flags({
  "-node NAME...": { value: "member", help: "Ask only the balancers of this member." },
  "-timeout DURATION":
    "How long answers are taken, if not all come at once. By default as long as a cluster of that size needs.",
});

/** The result of querying the cluster's balancers. */
export interface Answers {
  /** Responses, sorted by member name. */
  readonly answers: readonly [from: string, payload: Bytes][];
  /** Queried members with a `balancer` tag that did not respond. */
  readonly silent: readonly string[];
}

/**
 * Queries the cluster's balancers. Returns as soon as every member with a `balancer` tag has
 * responded.
 */
export async function askBalancers(
  agent: RpcClient,
  args: Arguments,
  name: (typeof lbQueryNames)[number],
  payload: string,
): Promise<Answers> {
  const nodes = args.texts("node");
  const balancers = (await membersOf(agent)).filter(({ tags }) => tags.has(balancerTag));
  const known = aliveNames(balancers).filter((node) => nodes.length === 0 || nodes.includes(node));
  const answers = await withPrefixAsync("Error sending query", () =>
    collectResponses(agent, {
      name,
      payload,
      filterNodes: nodes,
      timeout: args.duration("timeout"),
      // If no balancer is known, there is no way to tell when all have responded, so wait for the
      // full timeout.
      awaited: known.length === 0 ? undefined : known,
    }),
  );
  const silent = known.filter((one) => !answers.has(one)).sort(compareStrings);
  return { answers: sortedByKey(answers), silent };
}

export const nobodyAnswers = new OperatorError(
  "No balancer answered. Members that run one have the tag balancer.",
);
