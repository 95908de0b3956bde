import { formatHostPort } from "../../base/cluster/address.ts";
import type { Resolution, ResolvedPlace } from "../../observe/resolution.ts";
import { UsageError } from "../argv.ts";
import type { CliCommand } from "../command.ts";
import {
  createResultPrinter,
  escapeControlCharacters,
  escapeControlsAndWhitespace,
  formatColumns,
  outputFormatFlag,
} from "../output.ts";
import { callAgent, rpcFlags } from "../rpc-options.ts";

export const resolveCommand: CliCommand = {
  name: "resolve",
  usage: "[options] NAME",
  description:
    'Shows the DNS records that the agent returns for NAME, and explains why each member is included or excluded. The domain suffix can be omitted. For example, "web" returns the members that have the tag role=web, "_web._tcp" also returns their ports, and "db1.node" returns a single member. The exit code is 1 if the name has no addresses.',
  examples: {
    "Show the addresses of members tagged role=web": "resolve web",
    "Show the SRV records of members tagged role=web": "resolve _web._tcp",
  },
  options: [outputFormatFlag, ...rpcFlags],
  run: async (args, terminal) => {
    const print = createResultPrinter(args, terminal);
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

function formatResolution({
  members,
  name,
  places: records,
  result,
  servers,
  some: maxRecords,
}: Resolution): string {
  const rows =
    members.length === 0 ? records.map((record) => toRecordCells(record, record.target)) : [];
  const excluded: string[][] = [];
  for (const { name: node, place: record, reason } of members) {
    if (record === null)
      excluded.push(["-", escapeControlsAndWhitespace(node), "-", escapeControlCharacters(reason)]);
    else
      rows.push([
        ...toRecordCells(record, node),
        ...(reason === "" ? [] : [escapeControlCharacters(reason)]),
      ]);
  }
  const lines = [`${escapeControlsAndWhitespace(name)}: ${resultDescriptions[result]}`];
  if (rows.length + excluded.length > 0) lines.push(formatColumns([...rows, ...excluded]));
  if (maxRecords !== null && records.length > maxRecords) {
    lines.push(`Each DNS response contains a random subset of ${maxRecords} of these records.`);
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
  return [
    port === null ? ip : formatHostPort(ip, port),
    escapeControlsAndWhitespace(name),
    `weight ${weight}`,
  ];
}
