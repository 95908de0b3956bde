import { formatAddress } from "../../base/address.js";
import { OperatorError, withPrefixAsync } from "../../base/errors.js";
import { hours, type Millis } from "../../base/units.js";
import type { MemberReport } from "../../observe/why/account.js";
import type { RpcClient } from "../../rpc/client.js";
import { nearestName } from "../argv.js";
import { aliveNames, membersOf } from "../asking.js";
import { type Command, flags } from "../command.js";
import { escapeField, formatOption, outputFormat } from "../output.js";
import { rpcOptions, unlessInterrupted, withAgent } from "../rpc-options.js";
import { hearMembers } from "../why/inquiry.js";
import { type WhyReport, writeReport } from "../why/report.js";

const defaultSince: Millis = hours(1);

export const whyCommand: Command = {
  name: "why",
  usage: "[options] NODE",
  about:
    "Asks all members what they saw of NODE and shows one time line: who missed it first and on what evidence, who confirmed that, when it was back, and when handlers and load balancers had followed; and the likely cause in words. Times are of this machine's clock, whatever the clocks of the members say. Members of Serf keep no records and are named as such. The exit code is 0 if there is a cause, or nothing was the matter; 1 if NODE is unknown or the agent could not be asked; 2 if no cause can be told, or nobody who keeps records answered.",
  options: [
    ...flags({
      "-since DURATION":
        "How far to look back: 10m, 24h. 1h by default. An agent keeps its last 4,096 records or more.",
      "-all": "Show the whole time line, not only its end.",
    }),
    formatOption,
    ...rpcOptions,
  ],
  positionals: "member",
  run: async (args, terminal) => {
    const [node, ...more] = args.positionals;
    if (node === undefined || node === "" || more.length > 0) {
      throw new OperatorError("One name of a member must be given: gossipd why NODE");
    }
    const format = outputFormat(args);
    const since = args.duration("since") ?? defaultSince;
    if (since <= 0) throw new OperatorError("-since must be more than nothing, such as 10m");
    const answer = async (agent: RpcClient): Promise<number> => {
      const report = await askWhy(agent, node, since);
      const { isExplained, text } = writeReport(report, format, args.isOn("all"));
      terminal.out(text);
      return isExplained ? 0 : 2;
    };
    return await withAgent(args, terminal, (agent) =>
      unlessInterrupted(terminal, () => answer(agent)),
    );
  },
};

async function askWhy(agent: RpcClient, node: string, since: Millis): Promise<WhyReport> {
  const members = await membersOf(agent);
  const hearing = await withPrefixAsync("Error sending query", () =>
    hearMembers(agent, aliveNames(members), node, since),
  );
  const known = members.find(({ name }) => name === node);
  if (known === undefined && !hearing.accounts.some((account) => tellsOf(account, node))) {
    const near = await nearestName(node, members);
    const hint = near === undefined ? "" : ` Did you mean ${escapeField(near)}?`;
    throw new OperatorError(
      `No member ${escapeField(node)} is known, and nobody has records of one.${hint}`,
    );
  }
  const address = known && formatAddress(known.address);
  return { node, status: known?.status, address, since, now: Date.now(), hearing };
}

function tellsOf({ facts }: MemberReport, node: string): boolean {
  return facts.some(({ deed }) => "node" in deed && deed.node === node);
}
