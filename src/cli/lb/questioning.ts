import { compareTexts, sortedByKey } from "../../base/compare-texts.js";
import { introduce, OperatorError } from "../../base/errors.js";
import { balancerTag } from "../../base/member.js";
import type { Bytes } from "../../base/units.js";
import type { lbQuestions } from "../../lb/questions.js";
import { collectAnswers } from "../../rpc/ask-members.js";
import type { RpcClient } from "../../rpc/client.js";
import { aliveNames, membersOf } from "../asking.js";
import { type Arguments, flags } from "../command.js";

export const askOptions = flags({
  "-node NAME...": { value: "member", help: "Ask only the balancers of this member." },
  "-timeout DURATION":
    "How long answers are taken, if not all come at once. By default as long as a cluster of that size needs.",
});

/** What members said to a query. */
export interface Answers {
  /** By name. */
  readonly answers: readonly [from: string, payload: Bytes][];
  /** Members that have the tag `balancer`, were asked, and said nothing. */
  readonly silent: readonly string[];
}

/** Asks the balancers of the cluster; does not wait longer than for all members with their tag. */
export async function askBalancers(
  agent: RpcClient,
  args: Arguments,
  name: (typeof lbQuestions)[number],
  payload: string,
): Promise<Answers> {
  const nodes = args.texts("node");
  const balancers = (await membersOf(agent)).filter(({ tags }) => tags.has(balancerTag));
  const known = aliveNames(balancers).filter((node) => nodes.length === 0 || nodes.includes(node));
  const answers = await introduce("Error sending query", () =>
    collectAnswers(agent, {
      name,
      payload,
      filterNodes: nodes,
      timeout: args.duration("timeout"),
      // Without a single one that is known, each answer is a surprise: all the time is given then.
      awaited: known.length === 0 ? undefined : known,
    }),
  );
  const silent = known.filter((one) => !answers.has(one)).sort(compareTexts);
  return { answers: sortedByKey(answers), silent };
}

export const nobodyAnswers = new OperatorError(
  "No balancer answered. Members that run one have the tag balancer.",
);
