import { countOccurrences, groupBy } from "../../base/collections.js";
import { sortedByKey } from "../../base/compare-texts.js";
import { escapeControls, escapeField } from "../../base/escape-controls.js";
import {
  parseStatusResponses,
  parseVirtualIpResponse,
  type StatusResponse,
} from "../../lb/questions.js";
import {
  describeStaleness,
  formatStatusAge,
  isBalancerHealthy,
  isPidRunning,
  readAgentLbStatus,
  readLbStatus,
  statusFilePath,
} from "../../lb/report/read-status.js";
import type { LbStatus } from "../../lb/report/status.js";
import { type Arguments, type Command, flags, type Terminal } from "../command.js";
import { formatOption, layOut, outputFormat, printer, toJson } from "../output.js";
import { askAgent, rpcOptions, withAgent } from "../rpc-options.js";
import { lbConfig, lbFile, lbOptions, noBalancer, orTrouble } from "./options.js";
import { type Answers, askBalancers, askOptions, nobodyAnswers } from "./questioning.js";
import { statusText } from "./status-text.js";

export const statusCommand: Command = {
  name: "lb status",
  usage: "[options]",
  about:
    "Shows for each balancer what it should serve, what its file says and what it serves, since when, what was done last and what is next. The exit code is 0 if all is in step or on its way, 1 if something failed, is held or paused, and 2 if the state is unknown, or told by a process that is gone.",
  options: [
    ...lbOptions,
    ...flags({
      "-all": "Ask all balancers of the cluster, in short, and tell whether they agree.",
    }),
    formatOption,
    ...askOptions,
    ...rpcOptions,
  ],
  run: orTrouble(2, (args, terminal) =>
    args.isOn("all") ? statusOfAll(args, terminal) : statusHere(args, terminal),
  ),
};

async function statusHere(args: Arguments, terminal: Terminal): Promise<number> {
  const format = outputFormat(args);
  const status = await statusThere(args, terminal);
  const now = new Date();
  const stale = describeStaleness(status, now, isPidRunning);
  if (format === "json") terminal.out(`${toJson({ ...status, stale: stale ?? null })}\n`);
  else {
    // Truncate only on a TTY. Files and pipes get full names.
    const width = (await terminal.screen())?.columns ?? Number.POSITIVE_INFINITY;
    terminal.out(statusText(status, now.toISOString(), width));
    if (stale !== undefined) terminal.out(`\nThis may not be so now: ${stale}.\n`);
    else if (status.keeper === null) {
      const age = formatStatusAge(status.at, now);
      terminal.out(`\nNobody keeps this in step between passes; the last was ${age} ago.\n`);
    }
  }
  if (stale !== undefined) return 2;
  return status.balancers.every(isBalancerHealthy) ? 0 : 1;
}

async function statusThere(args: Arguments, terminal: Terminal): Promise<LbStatus> {
  if (lbFile(args, terminal) !== undefined) {
    const { stateDir } = await lbConfig(args, terminal);
    return readLbStatus(statusFilePath(stateDir));
  }
  const stats = await askAgent(args, terminal, "Error querying agent", (agent) => agent.stats());
  const status = readAgentLbStatus(stats);
  if (status !== undefined) return status;
  throw noBalancer;
}

/** The status that one member reported for one of its balancers. */
interface BalancerRow extends StatusResponse {
  readonly member: string;
}

async function statusOfAll(args: Arguments, terminal: Terminal): Promise<number> {
  const print = printer(args, terminal);
  const { answers, silent } = await withAgent(args, terminal, (agent) =>
    askBalancers(agent, args, "lb-status", ""),
  );
  const rows = answers.flatMap(([from, payload]) =>
    parseStatusResponses(payload).map((answer): BalancerRow => ({ member: from, ...answer })),
  );
  if (rows.length === 0) throw nobodyAnswers;
  const groups = namesakesIn(rows);
  const addresses = addressesOf(answers);
  const isWhole =
    silent.length === 0 &&
    groups.every(({ agrees }) => agrees) &&
    addresses.every(({ holders }) => holders.length === 1);
  const all = { balancers: rows, silent, groups, addresses };
  print(all, () => `${textOfAll(rows, groups, silent)}${addresses.map(addressText).join("")}`);
  return isWhole && rows.every(({ ok, holds }) => ok && holds === 0) ? 0 : 1;
}

/** Summary of all balancers with the same name, which should serve the same version. */
interface Namesakes {
  readonly balancer: string;
  readonly members: number;
  /**
   * Number of balancers that serve each version. Those that have not fully applied any version
   * count as "none".
   */
  readonly serving: Readonly<Record<string, number>>;
  readonly agrees: boolean;
}

function namesakesIn(rows: readonly BalancerRow[]): Namesakes[] {
  return sortedByKey(groupBy(rows, ({ balancer }) => balancer)).map(([balancer, own]) => {
    const counts = countOccurrences(own.map(({ applied }) => applied ?? "none"));
    const agrees = own.every(
      ({ form, version }) =>
        version !== null &&
        own.every(
          (row) => row.form !== form || (row.version === version && row.applied === version),
        ),
    );
    return { balancer, members: own.length, serving: Object.fromEntries(counts), agrees };
  });
}

/** A virtual IP and each balancer's state with respect to it. */
interface SharedAddress {
  readonly address: string;
  /** Members that claim to hold the address. There should be exactly one. */
  readonly holders: readonly string[];
  readonly others: readonly { readonly member: string; readonly state: string }[];
}

function addressesOf(answers: Answers["answers"]): SharedAddress[] {
  const stands = answers.flatMap(([member, payload]) => {
    const answer = parseVirtualIpResponse(payload);
    return answer === undefined ? [] : [{ member, ...answer }];
  });
  return sortedByKey(groupBy(stands, ({ address }) => address)).map(([address, own]) => {
    const holders = own.flatMap(({ holds, member }) => (holds ? [member] : []));
    const others = own.flatMap(({ holds, member, state }) => (holds ? [] : [{ member, state }]));
    return { address, holders, others };
  });
}

function addressText({ address, holders, others }: SharedAddress): string {
  const by = holders.length === 0 ? "nobody" : holders.map(escapeField).join(" and ");
  const rest = others.map(
    ({ member, state }) => `, ${escapeField(member)} is ${escapeField(state)}`,
  );
  return `${escapeField(address)}: held by ${by}${rest.join("")}\n`;
}

function textOfAll(
  rows: readonly BalancerRow[],
  groups: readonly Namesakes[],
  silent: readonly string[],
): string {
  const table = rows.map(({ member, balancer, version, applied, ok, holds, reason }) => [
    escapeField(member),
    escapeField(balancer),
    `wants ${escapeField(version ?? "nothing")}`,
    `serves ${escapeField(applied ?? "nothing")}`,
    ok ? "ok" : "failed",
    holds === 0 ? "" : `${holds} held`,
    escapeControls(reason ?? ""),
  ]);
  const missing = silent.map((member) => `${escapeField(member)} did not answer\n`).join("");
  const sums = groups.map(({ balancer, members, serving, agrees }) => {
    const counts = Object.entries(serving).map(
      ([version, count]) => `${count} of ${members} on ${version}`,
    );
    const verdict = agrees ? "agree" : "differ";
    return `${balancer}: ${verdict}, ${counts.join(", ")}`;
  });
  const lines = layOut(table).replace(/ +$/gm, "");
  return `${lines}\n${missing}${sums.map((line) => `${escapeControls(line)}\n`).join("")}`;
}
