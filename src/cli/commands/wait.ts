import type { Member } from "../../base/cluster/member.ts";
import {
  asOperatorErrorOrRethrow,
  type OperatorError,
  withErrorPrefixAsync,
} from "../../base/errors.ts";
import { formatDuration } from "../../base/time/duration.ts";
import { type Millis, seconds } from "../../base/units.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { scheduleTimeout } from "../../system/timers.ts";
import { UsageError } from "../argv.ts";
import type { CliCommand, ParsedArgs, Terminal } from "../command.ts";
import { printErrorAdvice } from "../error-advice.ts";
import { type AgentWatchState, watchAgent } from "../live/watch-agent.ts";
import { escapeControlCharacters } from "../output.ts";
import { connectAgentFromFlags, defineFlagsWithRpc, runUntilInterrupted } from "../rpc-options.ts";
import { fetchGossipMembers, fetchMembers } from "../rpc-requests.ts";
import { StatusLine } from "../status-line.ts";
import { listAbsentBalancers } from "../wait/balancer-cluster.ts";
import { checkBalancersInSync } from "../wait/balancer-wait-condition.ts";
import { warnAboutAbsentBalancers } from "../wait/drain-report.ts";
import { createServingCondition } from "../wait/serving-wait-condition.ts";
import {
  checkMemberListsConverged,
  createMemberCountCondition,
  createMembershipSettledCondition,
  type WaitCondition,
  type WaitConditionState,
} from "../wait/wait-conditions.ts";
import { memberFilterFlags, parseMemberFilter, regexAnchoringHelpText } from "./members.ts";

const defaultTimeout: Millis = seconds(60);

/** Interval at which conditions are polled in the absence of events. */
const pollInterval: Millis = 500;

/** Poll interval for conditions that query the whole cluster. */
const queryPollInterval: Millis = seconds(1);

/** Bounds on the timeout of a single RPC request. */
const maxRpcTimeout: Millis = seconds(10);
const minRpcTimeout: Millis = seconds(1);

const timeoutExitCode = 2;

export const waitCommand: CliCommand = {
  name: "wait",
  usage: "[options]",
  description:
    "Blocks until all the specified conditions are met at the same time. If the agent is not running yet, the command waits for it to start. The exit code is 0 on success, 1 on error, and 2 on timeout. If the command times out, it prints the condition that was not met. With -serving or -lb-applied, it warns about load balancers whose agent has failed or stopped, but does not wait for them.",
  examples: {
    "Wait up to two minutes for three web servers": "wait -members 3 -tag role=web -timeout 2m",
    "Wait until web1 is in rotation": "wait -name web1 -serving",
    "Wait until all load balancers are in sync": "wait -lb-applied",
  },
  options: defineFlagsWithRpc({
    "-members COUNT":
      "Wait until at least COUNT members match -name, -status, -tag and -serving (default 1 if any of these filters is set).",
    "-exactly": "Treat -members as an exact count instead of a minimum.",
    "-name REGEXP": `Count only members whose name matches the regular expression. ${regexAnchoringHelpText} On timeout, the command names those that have left or failed.`,
    "-status REGEXP":
      "Count only members whose status matches the regular expression (default alive).",
    "-tag KEY=REGEXP...": `Count only members whose value for the tag KEY matches the regular expression. ${regexAnchoringHelpText}`,
    "-serving":
      "Count only members that are in rotation: at least one load balancer sends them traffic, and so does every load balancer that selects them. A member on standby does not count, nor does one that fails its readiness checks and is in rotation only as a last resort. The load balancers also connect to the member's server, which does not count if it refuses. On timeout, the command prints the reason for each member.",
    "-settled":
      "Wait until the agent has joined, no member is suspect, and membership has been stable for 2s. With a Serf agent, only stability is checked.",
    "-agree":
      "Wait until all members have the same view of the cluster membership as the agent. Serf agents are ignored.",
    "-lb-applied":
      "Wait until every load balancer in the cluster is in sync with the agent's member list, and every member that a pool selects is serving or on standby in that pool, unless it is draining or in maintenance. A member that is rejected, pending or down keeps the command waiting. With -name or -tag, only the matching members count. Those that no pool selects are named in the result, but do not keep the command waiting; use -serving to wait for a deploy.",
    "-timeout DURATION": "Maximum time to wait (default 1m; 0 checks once).",
  }),
  run: async (args, terminal) => {
    if (args.positionals.length > 0)
      throw new UsageError("The wait command takes no arguments. Specify conditions with flags.");
    return await waitFor(parseConditions(args), args, terminal);
  },
};

/**
 * Builds the conditions from the flags. Throws `UsageError` if the flags are
 * invalid.
 */
function parseConditions(args: ParsedArgs): WaitCondition[] {
  const conditions: WaitCondition[] = [];
  const filter = parseMemberFilter(args);
  const expected = args.integer("members");
  const isFiltered = memberFilterFlags.some(({ flag }) => args.string(flag) !== undefined);
  const exactly = args.isEnabled("exactly");
  if (expected !== undefined && expected < 0)
    throw new UsageError("-members must not be negative.");
  if (expected === undefined && exactly) throw new UsageError("-exactly requires -members.");
  const counted = { ...filter, status: filter.status === "" ? "alive" : filter.status };
  // A script of a handler pool must count the members that it would list, because gossip may report a
  // departure only after the script has finished. No such script can wait for its own pool to be in sync.
  const listMembers = args.isEnabled("lb-applied") ? fetchGossipMembers : fetchMembers;
  if (args.isEnabled("serving"))
    conditions.push(createServingCondition(counted, expected ?? 1, exactly));
  else if (expected !== undefined || isFiltered)
    conditions.push(createMemberCountCondition(counted, expected ?? 1, exactly, listMembers));
  if (args.isEnabled("settled"))
    conditions.push(createMembershipSettledCondition(() => performance.now()));
  if (args.isEnabled("agree")) conditions.push(checkMemberListsConverged);
  if (args.isEnabled("lb-applied")) conditions.push((agent) => checkBalancersInSync(agent, filter));
  if (conditions.length === 0)
    throw new UsageError(
      "A condition must be specified: -members, -serving, -settled, -agree or -lb-applied.",
    );
  return conditions;
}

/** Returns the state of the first unmet condition, or a combined state if all are met. */
async function evaluateConditions(
  conditions: readonly WaitCondition[],
  agent: RpcClient,
): Promise<WaitConditionState> {
  const descriptions: string[] = [];
  for (const condition of conditions) {
    const state = await condition(agent);
    if (!state.isMet) return state;
    descriptions.push(state.description);
  }
  return { isMet: true, description: descriptions.join(", ") };
}

async function waitFor(conditions: readonly WaitCondition[], args: ParsedArgs, terminal: Terminal) {
  const timeout = args.duration("timeout") ?? defaultTimeout;
  const queriesBalancers = args.isEnabled("serving") || args.isEnabled("lb-applied");
  const interval = args.isEnabled("agree") || queriesBalancers ? queryPollInterval : pollInterval;
  const startTime = performance.now();
  const progress = new StatusLine(terminal);
  let last: WaitConditionState = { isMet: false, description: "no response from the agent" };
  /** Why the last connection attempt failed, if it did. */
  let connectError: OperatorError | undefined;
  let absentBalancers: readonly Member[] = [];
  const finished = Promise.withResolvers<void>();
  const progressTimer = setInterval(showProgress, seconds(1));
  const cancel = timeout > 0 ? scheduleTimeout(timeout, finished.resolve) : undefined;
  try {
    const exitCode = runUntilInterrupted(terminal, () => finished.promise.then(printResult));
    return await watchAgent({ connect, read, interval, waitForAgent: true, onState }, exitCode);
  } catch (error) {
    progress.clear();
    throw error;
  } finally {
    clearInterval(progressTimer);
    // The timer would otherwise keep the process alive after an interrupt or an error.
    cancel?.();
  }

  /** Connects with an RPC timeout that approximates the remaining wait time. */
  async function connect(): Promise<RpcClient> {
    const remaining = timeout - (performance.now() - startTime);
    const rpcTimeout = Math.min(maxRpcTimeout, Math.max(minRpcTimeout, remaining));
    try {
      const agent = await connectAgentFromFlags(args, terminal, {
        connect: rpcTimeout,
        answer: rpcTimeout,
      });
      connectError = undefined;
      return agent;
    } catch (error) {
      connectError = asOperatorErrorOrRethrow(error);
      throw error;
    }
  }

  async function read(agent: RpcClient): Promise<WaitConditionState> {
    const state = await evaluateConditions(conditions, agent);
    if (queriesBalancers)
      absentBalancers = await withErrorPrefixAsync("Error retrieving members", () =>
        listAbsentBalancers(agent),
      );
    return state;
  }

  function onState(state: AgentWatchState<WaitConditionState>): void {
    last = state.kind === "connected" ? state.value : { isMet: false, description: state.reason };
    showProgress();
    if (last.isMet || timeout <= 0) finished.resolve();
  }

  function showProgress(): void {
    const elapsed = Math.floor((performance.now() - startTime) / 1_000) * 1_000;
    // A refused connection is not an error until the timeout, because the agent may be starting.
    const isRefused = connectError?.code === "GOSSIPD_ERR_CONNECTION_REFUSED";
    const status = isRefused ? "the agent is not running yet" : last.description;
    progress.show(`Waiting ${formatDuration(elapsed)}: ${escapeControlCharacters(status)}`);
  }

  function printResult(): number {
    progress.clear();
    warnAboutAbsentBalancers(absentBalancers, terminal);
    const failure =
      timeout > 0 ? `Timed out after ${formatDuration(timeout)}` : "Condition not met";
    terminal.out(
      `${last.isMet ? "" : `${failure}: `}${escapeControlCharacters(last.description)}\n`,
    );
    for (const line of last.details ?? []) terminal.out(`  ${escapeControlCharacters(line)}\n`);
    printErrorAdvice(terminal, connectError);
    return last.isMet ? 0 : timeoutExitCode;
  }
}
