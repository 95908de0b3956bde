import { formatDuration } from "../../base/duration.js";
import { OperatorError } from "../../base/errors.js";
import { escapeControls, escapeField } from "../../base/escape-controls.js";
import { seconds } from "../../base/units.js";
import type { ReconcilePreview } from "../../lb/host.js";
import type { PoolHold } from "../../lb/model.js";
import { readAgentLbStatus } from "../../lb/report/read-status.js";
import type { BalancerStatus } from "../../lb/report/status.js";
import type { RpcClient } from "../../rpc/client.js";
import { UsageError } from "../argv.js";
import type { Arguments, Command, Terminal } from "../command.js";
import { clientFlags, rpcOptions, withAgent } from "../rpc-options.js";
import { lineLog, openBalancer, readView } from "./host.js";
import { balancerOptions, lbConfig, lbFile, lbOptions, noBalancer, orTrouble } from "./options.js";

// Commands that reconcile the proxies once (`lb apply`) or preview the result (`lb render` and `lb
// diff`).

const defaultLimit = seconds(30);

export const applyCommand: Command = {
  name: "lb apply",
  usage: "[options]",
  about:
    "Brings the proxies in step with the members that the agent knows, once, and says what was done. It is meant for event handlers: it gives heed to no event but reads all members, so that an event that was lost or came twice does no harm, and passes at the same time follow each other. The exit code is 0 if the proxies confirmed that they serve what they should.",
  options: [
    ...lbOptions,
    ...clientFlags({
      "-timeout DURATION": `How long it may take, with the waiting for other passes; ${formatDuration(defaultLimit)} by default.`,
      "-q": "Say nothing unless something is wrong.",
    }),
  ],
  epilogue: `Behind an agent of Serf's or ours:

  -event-handler 'member-join,member-leave,member-failed,member-update,member-reap=gossipd lb apply -q -lb /etc/gossipd/lb.json'`,
  run: orTrouble(1, async (args, terminal) => {
    const config = await lbConfig(args, terminal);
    const limit = args.duration("timeout") ?? defaultLimit;
    const end = performance.now() + limit;
    const isQuiet = args.isOn("q");
    const log = lineLog("warn", (line) => terminal.err(line));
    const balancer = await openBalancer(config, log, "keep", limit);
    try {
      // Read the members only after acquiring the lock, because a concurrent run may have applied a
      // newer list in the meantime.
      const view = await withAgent(args, terminal, readView);
      const { ok, balancers } = await balancer.reconcileOnce(
        view,
        Math.max(0, end - performance.now()),
      );
      for (const status of balancers) {
        if (!status.ok) terminal.err(passText(status));
        else if (!isQuiet) terminal.out(passText(status));
      }
      return ok ? 0 : 1;
    } finally {
      await balancer.stop();
    }
  }),
};

export const renderCommand: Command = {
  name: "lb render",
  usage: "[options]",
  about:
    "Prints what the proxy's configuration file should hold for the members that the agent knows. Nothing is written. With several balancers say which.",
  options: [...lbOptions, ...balancerOptions, ...rpcOptions],
  run: orTrouble(1, async (args, terminal) => {
    const [preview, ...others] = await previews(args, terminal);
    if (others.length > 0) throw new UsageError("Which balancer? Give -balancer NAME.");
    terminal.out(preview?.after ?? "");
    return 0;
  }),
};

export const diffCommand: Command = {
  name: "lb diff",
  usage: "[options]",
  about:
    "Shows what a pass would change, and changes nothing: the configuration file as a unified diff, then what the proxy would be told, which members are refused and which are held. The exit code is 0 if there is nothing to do, 1 if there is, and 2 if that cannot be told.",
  options: [...lbOptions, ...balancerOptions, ...rpcOptions],
  run: orTrouble(2, async (args, terminal) => {
    const all = await previews(args, terminal);
    for (const preview of all) terminal.out(await previewText(preview));
    if (all.some(differs)) return 1;
    return all.some(({ observation }) => observation.error !== undefined) ? 2 : 0;
  }),
};

async function previews(args: Arguments, terminal: Terminal): Promise<readonly ReconcilePreview[]> {
  const file = lbFile(args, terminal) ?? (await withAgent(args, terminal, ownFile));
  const config = await lbConfig(args, terminal, file);
  const log = lineLog("warn", (line) => terminal.err(line));
  const view = await withAgent(args, terminal, readView);
  const balancer = await openBalancer(config, log, "look");
  try {
    return await balancer.preview(view);
  } finally {
    await balancer.stop();
  }
}

/**
 * Asks the local agent for the path of its load balancer configuration. Throws `OperatorError` if
 * it has none.
 */
async function ownFile(agent: RpcClient): Promise<string> {
  if (readAgentLbStatus(await agent.stats()) === undefined) throw noBalancer;
  const { lbFile: file } = await agent.ask("setup", {});
  if (file !== null) return file;
  throw new OperatorError("The agent's load balancer is configured in no file. Give -lb FILE.");
}

/** Whether reconciling would change the config file or the running proxy. */
function differs({ before, after, plan }: ReconcilePreview): boolean {
  return before !== after || plan.steps.length > 0 || plan.reload !== undefined;
}

/**
 * Renders a preview: a unified diff of the config file, the planned proxy operations, and any
 * unresolved differences.
 */
async function previewText(preview: ReconcilePreview): Promise<string> {
  const { balancer, desired, observation, plan } = preview;
  const lines = [
    ...(observation.error === undefined ? [] : [`proxy: ${observation.error}`]),
    ...plan.steps.map(
      ({ description, urgent }) => `step: ${description}${urgent ? " (before the file)" : ""}`,
    ),
    ...(plan.reload === undefined ? [] : [`reload: ${plan.reload}`]),
  ];
  const said = withLeftovers(balancer, lines, { ...desired, waits: plan.waits });
  return `${await fileDifference(preview)}${said}`;
}

/** Returns a unified diff of the config file, or an empty string if it is unchanged. */
async function fileDifference({ file, before, after }: ReconcilePreview): Promise<string> {
  if (before === after) return "";
  // Imported lazily because only `lb diff` needs it.
  const { createTwoFilesPatch, FILE_HEADERS_ONLY } = await import("diff");
  const old = before === undefined ? "/dev/null" : file;
  return createTwoFilesPatch(old, file, before ?? "", after, "now", "wanted", {
    headerOptions: FILE_HEADERS_ONLY,
  });
}

const ways = {
  none: "the proxy was left alone",
  runtime: "by the runtime socket",
  reload: "by a reload",
};

/**
 * Renders the result of a reconciliation as a summary line and one line per unresolved difference.
 */
function passText(status: BalancerStatus): string {
  const { name, condition, reason, last, version } = status;
  const how = last && `${last.result}, ${ways[last.way]}, ${formatDuration(last.tookMillis)}`;
  const lines = [`${how ?? condition}, version ${version ?? "unknown"}`];
  if (reason !== null) lines.push(`failed: ${reason}`);
  return withLeftovers(name, lines, status);
}

/** The ways in which the proxy still differs from cluster membership after a reconciliation. */
interface Leftovers extends Pick<BalancerStatus, "waits" | "refused"> {
  readonly holds: readonly Omit<PoolHold, "until">[];
}

/**
 * Appends one line per unresolved difference to `summary`, and prefixes every line with the
 * balancer's name.
 */
function withLeftovers(name: string, first: readonly string[], left: Leftovers): string {
  const lines = [...first, ...left.waits.map((wait) => `waits: ${wait}`)];
  for (const { pool, kind, nodes, reason } of left.holds) {
    const whom = nodes.length === 0 ? "" : ` (${nodes.join(", ")})`;
    lines.push(`held: ${pool}: ${kind}${whom}: ${reason}`);
  }
  lines.push(
    ...left.refused.map(({ pool, node, reason }) => `refused: ${pool}: ${node}: ${reason}`),
  );
  return lines.map((line) => `${escapeField(name)}: ${escapeControls(line)}\n`).join("");
}
