import { formatAddress } from "../../base/address.js";
import { OperatorError, withPrefixAsync } from "../../base/errors.js";
import { hours, type Millis } from "../../base/units.js";
import type { MemberReport } from "../../observe/why/member-report.js";
import type { RpcClient } from "../../rpc/client.js";
import { suggestName } from "../argv.js";
import { type Command, defineFlags } from "../command.js";
import { escapeField, formatOption, parseOutputFormat } from "../output.js";
import { rpcOptions, runUntilInterrupted, withAgent } from "../rpc-options.js";
import { fetchMembers, getAliveNames } from "../rpc-requests.js";
import { collectWhyReports } from "../why/collect-reports.js";
import { formatWhyReport, type WhyReport } from "../why/report.js";

const defaultSince: Millis = hours(1);

export const whyCommand: Command = {
  name: "why",
  usage: "[options] NODE",
  description:
    "Asks all members what they saw of NODE and shows one time line: who missed it first and on what evidence, who confirmed that, when it was back, and when handlers and load balancers had followed; and the likely cause in words. Times are of this machine's clock, whatever the clocks of the members say. Members of Serf keep no records and are named as such. The exit code is 0 if there is a cause, or nothing was the matter; 1 if NODE is unknown or the agent could not be asked; 2 if no cause can be told, or nobody who keeps records answered.",
  options: [
    ...defineFlags({
      "-since DURATION":
        "How far to look back: 10m, 24h. 1h by default. An agent keeps its last 4,096 records or more.",
      "-all": "Show the whole time line, not only its end.",
    }),
    formatOption,
    ...rpcOptions,
  ],
  positionals: "member",
  run: async (args, terminal) => {
    const [node, ...extra] = args.positionals;
    if (node === undefined || node === "" || extra.length > 0) {
      throw new OperatorError("One name of a member must be given: gossipd why NODE");
    }
    const format = parseOutputFormat(args);
    const since = args.duration("since") ?? defaultSince;
    if (since <= 0) throw new OperatorError("-since must be more than nothing, such as 10m");
    const explain = async (agent: RpcClient): Promise<number> => {
      const report = await fetchWhyReport(agent, node, since);
      const { isExplained, text } = formatWhyReport(report, format, args.isEnabled("all"));
      terminal.out(text);
      return isExplained ? 0 : 2;
    };
    return await withAgent(args, terminal, (agent) =>
      runUntilInterrupted(terminal, () => explain(agent)),
    );
  },
};

async function fetchWhyReport(agent: RpcClient, node: string, since: Millis): Promise<WhyReport> {
  const members = await fetchMembers(agent);
  const responses = await withPrefixAsync("Error sending query", () =>
    collectWhyReports(agent, getAliveNames(members), node, since),
  );
  const member = members.find(({ name }) => name === node);
  if (member === undefined && !responses.reports.some((report) => mentionsNode(report, node))) {
    const suggestion = await suggestName(node, members);
    const hint = suggestion === undefined ? "" : ` Did you mean ${escapeField(suggestion)}?`;
    throw new OperatorError(
      `No member ${escapeField(node)} is known, and nobody has records of one.${hint}`,
    );
  }
  const address = member && formatAddress(member.address);
  return { node, status: member?.status, address, since, now: Date.now(), collected: responses };
}

function mentionsNode({ facts }: MemberReport, node: string): boolean {
  return facts.some(({ deed }) => "node" in deed && deed.node === node);
}
