import { formatHostPort } from "../../base/address.js";
import type { Resolution, ResolvedPlace } from "../../observe/resolution.js";
import { UsageError } from "../argv.js";
import type { Command } from "../command.js";
import { escapeControls, escapeField, formatOption, layOut, printer } from "../output.js";
import { askAgent, rpcOptions } from "../rpc-options.js";

export const resolveCommand: Command = {
  name: "resolve",
  usage: "[options] NAME",
  about:
    "Shows what a program gets that looks up a name in DNS, and why each member is in it or not. A name may lack the domain: web is the members of role web, _web._tcp the same with ports, db1.node one member. If there is no address, the exit code is 1.",
  options: [formatOption, ...rpcOptions],
  run: async (args, terminal) => {
    const print = printer(args, terminal);
    const [name, ...more] = args.positionals;
    if (name === undefined || more.length > 0) throw new UsageError("One name must be specified");
    const resolution = await askAgent(args, terminal, "Error resolving", (agent) =>
      agent.ask("resolve", { name }),
    );
    print(resolution, () => resolutionText(resolution));
    return resolution.result === "found" ? 0 : 1;
  },
};

function resolutionText({ members, name, places, result, servers, some }: Resolution): string {
  const rows = members.length === 0 ? places.map((place) => cellsOf(place, place.target)) : [];
  const leftOut: string[][] = [];
  for (const { name: node, place, reason } of members) {
    if (place === null) leftOut.push(["-", escapeField(node), "-", escapeControls(reason)]);
    else rows.push([...cellsOf(place, node), ...(reason === "" ? [] : [escapeControls(reason)])]);
  }
  const lines = [`${escapeField(name)}: ${words[result]}`];
  if (rows.length + leftOut.length > 0) lines.push(layOut([...rows, ...leftOut]));
  if (some !== null && places.length > some) {
    lines.push(`Of these ${some} by chance in each answer.`);
  }
  if (servers.length === 0) {
    lines.push("This agent does not answer DNS itself: that needs -dns-addr.");
  }
  return `${lines.join("\n")}\n`;
}

const words: Readonly<Record<Resolution["result"], string>> = {
  found: "found",
  empty: "exists, and has no address now",
  unknown: "there is no such name",
  foreign: "another name server has to know",
};

function cellsOf({ ip, port, weight }: ResolvedPlace, name: string): string[] {
  return [port === null ? ip : formatHostPort(ip, port), escapeField(name), `weight ${weight}`];
}
