import { deferred } from "../../base/deferred.js";
import { formatDuration } from "../../base/duration.js";
import { type Millis, seconds } from "../../base/units.js";
import type { RpcClient } from "../../rpc/client.js";
import { schedule } from "../../system/timers.js";
import { UsageError } from "../argv.js";
import type { Arguments, Command, Terminal } from "../command.js";
import { type FeedState, followAgent } from "../live/agent-feed.js";
import { escapeControls } from "../output.js";
import { adviceFor, clientFlags, connectAgent, unlessInterrupted } from "../rpc-options.js";
import { StatusLine } from "../status-line.js";
import {
  allAgree,
  balancersApplied,
  type Condition,
  type ConditionState,
  enoughMembers,
  hasSettled,
} from "../wait-conditions.js";
import { filterOf, filterOptions, wholeMatch } from "./members.js";

const defaultTimeout: Millis = seconds(60);

/** Interval at which conditions are polled in the absence of events. */
const usualInterval: Millis = 500;

/** Poll interval for conditions that query the whole cluster. */
const askingInterval: Millis = seconds(1);

/** Bounds on the timeout of a single RPC request. */
const longestPatience: Millis = seconds(10);
const shortestPatience: Millis = seconds(1);

const timeOver = 2;

export const waitCommand: Command = {
  name: "wait",
  usage: "[options]",
  about:
    "Waits until all that is asked for holds at once, for scripts: a number of members, that the agent has settled, that all see the same, that the load balancers have applied it. An agent that is not there yet is waited for as well. The exit code is 0 when it holds, 2 when the time is over before, with what was missing last, and 1 for an error.",
  options: clientFlags({
    "-members COUNT":
      "At least so many members match -name, -status and -tag. Default 1 if one of these is given.",
    "-exactly": "So many members, and not more.",
    "-name REGEXP": `Members whose name matches. ${wholeMatch}`,
    "-status REGEXP": "Members whose status matches. Default alive.",
    "-tag KEY=REGEXP...": `Members with a tag KEY that matches. ${wholeMatch}`,
    "-settled":
      "The agent has joined, suspects nobody, and for 2s nothing has changed of the members. Of an agent of Serf only the latter is known.",
    "-agree": "All members see the same members present as the agent; agents of Serf are left out.",
    "-lb-applied":
      "All load balancers of the cluster serve what they should, by the members as the agent sees them.",
    "-timeout DURATION": `How long is waited. Default ${formatDuration(defaultTimeout)}; 0 looks once.`,
  }),
  run: async (args, terminal) => {
    if (args.positionals.length > 0) throw new UsageError("Everything is said by flags.");
    return await waitFor(conditionsOf(args), args, terminal);
  },
};

/**
 * Builds the conditions from the flags, cheapest first. Throws `UsageError` if the flags are
 * invalid.
 */
function conditionsOf(args: Arguments): Condition[] {
  const conditions: Condition[] = [];
  const filter = filterOf(args);
  const wanted = args.integer("members");
  const isFiltered = filterOptions.some(({ flag }) => args.text(flag) !== undefined);
  const exactly = args.isOn("exactly");
  if (wanted !== undefined && wanted < 0) throw new UsageError("-members must be 0 or more.");
  if (wanted === undefined && exactly) throw new UsageError("-exactly goes with -members.");
  if (wanted !== undefined || isFiltered) {
    const status = filter.status === "" ? "alive" : filter.status;
    conditions.push(enoughMembers({ ...filter, status }, wanted ?? 1, exactly));
  }
  if (args.isOn("settled")) conditions.push(hasSettled(() => performance.now()));
  if (args.isOn("agree")) conditions.push(allAgree);
  if (args.isOn("lb-applied")) conditions.push(balancersApplied);
  if (conditions.length === 0) throw new UsageError("Say what to wait for.");
  return conditions;
}

/** Returns the state of the first unmet condition, or a combined state if all are met. */
async function lookAt(conditions: readonly Condition[], agent: RpcClient): Promise<ConditionState> {
  const words: string[] = [];
  for (const condition of conditions) {
    const state = await condition(agent);
    if (!state.holds) return state;
    words.push(state.words);
  }
  return { holds: true, words: words.join(", ") };
}

async function waitFor(conditions: readonly Condition[], args: Arguments, terminal: Terminal) {
  const timeout = args.duration("timeout") ?? defaultTimeout;
  const interval = args.isOn("agree") || args.isOn("lb-applied") ? askingInterval : usualInterval;
  const begun = performance.now();
  const progress = new StatusLine(terminal);
  let last: ConditionState = { holds: false, words: "the agent was not reached" };
  /** Hint to print if the last connection attempt found no agent. */
  let advice = "";
  const ended = deferred();
  const ticks = setInterval(showProgress, seconds(1));
  const cancel = timeout > 0 ? schedule(timeout, ended.resolve) : undefined;
  try {
    const read = (agent: RpcClient) => lookAt(conditions, agent);
    const exitCode = unlessInterrupted(terminal, () => ended.promise.then(conclude));
    return await followAgent({ connect, read, interval, isPatient: true, onState }, exitCode);
  } catch (thrown) {
    progress.clear();
    throw thrown;
  } finally {
    clearInterval(ticks);
    // The timer would otherwise keep the process alive after an interrupt or an error.
    cancel?.();
  }

  /** Connects with an RPC timeout that approximates the remaining wait time. */
  async function connect(): Promise<RpcClient> {
    const left = timeout - (performance.now() - begun);
    const patience = Math.min(longestPatience, Math.max(shortestPatience, left));
    try {
      const agent = await connectAgent(args, terminal, { connect: patience, answer: patience });
      advice = "";
      return agent;
    } catch (thrown) {
      advice = adviceFor(thrown);
      throw thrown;
    }
  }

  function onState(state: FeedState<ConditionState>): void {
    last = state.kind === "here" ? state.value : { holds: false, words: state.reason };
    showProgress();
    if (last.holds || timeout <= 0) ended.resolve();
  }

  function showProgress(): void {
    const passed = Math.floor((performance.now() - begun) / 1_000) * 1_000;
    progress.show(`Waiting ${formatDuration(passed)}: ${escapeControls(last.words)}`);
  }

  function conclude(): number {
    progress.clear();
    const limit = timeout > 0 ? ` within ${formatDuration(timeout)}` : "";
    terminal.out(`${last.holds ? "" : `Not${limit}: `}${escapeControls(last.words)}\n`);
    if (advice !== "") terminal.err(advice);
    return last.holds ? 0 : timeOver;
  }
}
