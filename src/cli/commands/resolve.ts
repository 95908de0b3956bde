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
    "Shows the DNS records that the agent returns for NAME, and why each member is included or excluded. The domain is optional: web returns the members with the role web, _web._tcp adds their ports, and db1.node returns a single member. The exit code is 1 if the name has no addresses.",
  options: [formatOption, ...rpcOptions],
  run: async (args, terminal) => {
    const print = createPrinter(args, terminal);
    const [name, ...extra] = args.positionals;
    if (name === undefined || extra.length > 0)
      throw new UsageError("Exactly one name must be specified.");
    const resolution = await callAgent(args, terminal, "Error resolving name", (agent) =>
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
    lines.push(`Each response contains ${some} of these, chosen at random.`);
  }
  if (servers.length === 0) {
    lines.push("This agent's DNS server is disabled. Enable it with -dns-addr.");
  }
  return `${lines.join("\n")}\n`;
}

const resultDescriptions: Readonly<Record<Resolution["result"], string>> = {
  found: "found",
  empty: "name exists but currently has no addresses",
  unknown: "name not found",
  foreign: "outside the agent's DNS domain",
};

function toRecordCells({ ip, port, weight }: ResolvedPlace, name: string): string[] {
  return [port === null ? ip : formatHostPort(ip, port), escapeField(name), `weight ${weight}`];
}
