import { formatHostPort } from "../../base/address.js";
import type { Resolution, ResolvedPlace } from "../../observe/resolution.js";
import { UsageError } from "../argv.js";
import type { Command } from "../command.js";
import {
  createPrinter,
  escapeControls,
  escapeField,
  formatColumns,
  formatOption,
} from "../output.js";
import { callAgent, rpcOptions } from "../rpc-options.js";

export const resolveCommand: Command = {
  name: "resolve",
  usage: "[options] NAME",
  description:
    "Shows what a program gets that looks up a name in DNS, and why each member is in it or not. A name may lack the domain: web is the members of role web, _web._tcp the same with ports, db1.node one member. If there is no address, the exit code is 1.",
  options: [formatOption, ...rpcOptions],
  run: async (args, terminal) => {
    const print = createPrinter(args, terminal);
    const [name, ...extra] = args.positionals;
    if (name === undefined || extra.length > 0) throw new UsageError("One name must be specified");
    const resolution = await callAgent(args, terminal, "Error resolving", (agent) =>
      agent.ask("resolve", { name }),
    );
    print(resolution, () => formatResolution(resolution));
    return resolution.result === "found" ? 0 : 1;
  },
};

function formatResolution({ members, name, places, result, servers, some }: Resolution): string {
  const rows =
    members.length === 0 ? places.map((record) => toRecordCells(record, record.target)) : [];
  const excluded: string[][] = [];
  for (const { name: node, place, reason } of members) {
    if (place === null) excluded.push(["-", escapeField(node), "-", escapeControls(reason)]);
    else
      rows.push([
        ...toRecordCells(place, node),
        ...(reason === "" ? [] : [escapeControls(reason)]),
      ]);
  }
  const lines = [`${escapeField(name)}: ${resultDescriptions[result]}`];
  if (rows.length + excluded.length > 0) lines.push(formatColumns([...rows, ...excluded]));
  if (some !== null && places.length > some) {
    lines.push(`Of these ${some} by chance in each answer.`);
  }
  if (servers.length === 0) {
    lines.push("This agent does not answer DNS itself: that needs -dns-addr.");
  }
  return `${lines.join("\n")}\n`;
}

const resultDescriptions: Readonly<Record<Resolution["result"], string>> = {
  found: "found",
  empty: "exists, and has no address now",
  unknown: "there is no such name",
  foreign: "another name server has to know",
};

function toRecordCells({ ip, port, weight }: ResolvedPlace, name: string): string[] {
  return [port === null ? ip : formatHostPort(ip, port), escapeField(name), `weight ${weight}`];
}
