import { setTimeout as sleep } from "node:timers/promises";
import { compareStrings } from "../../base/compare-strings.js";
import { formatDuration } from "../../base/duration.js";
import { OperatorError, withErrorPrefixAsync } from "../../base/errors.js";
import { pluralize } from "../../base/format-text.js";
import { balancerTagName, stateTagName } from "../../base/member.js";
import { type Millis, seconds } from "../../base/units.js";
import {
  type BalancerDrainAck,
  type BalancerDrainAckDeps,
  type DrainTargetState,
  waitForBalancerDrainAcks,
} from "../../lb/balancer-acks.js";
import type { RpcClient } from "../../rpc/client.js";
import { collectQueryResponses, queryMembers } from "../../rpc/query-members.js";
import { UsageError } from "../argv.js";
import type { CliCommand, ParsedArgs, Terminal } from "../command.js";
import { escapeControlCharacters } from "../output.js";
import { defineFlagsWithRpc, runUntilInterrupted, withAgentConnection } from "../rpc-options.js";
import { fetchNodeName } from "../rpc-requests.js";
import { StatusLine } from "../status-line.js";

/** Value of the `state` tag. `ready` is equivalent to having no tag. */
type MemberState = "draining" | "maint" | "ready";

const defaultTimeout: Millis = seconds(10);

/** Timeout of the `lb-state` query. */
const stateQueryTimeout: Millis = seconds(6);

export const drainCommand = createStateCommand(
  "drain",
  "draining",
  'Stops all load balancers from sending new requests to NODE (default: the local member) and waits for in-flight requests to finish. The member remains in the cluster with the tag state=draining until you run "gossipd ready". Any member that has the "balancer" tag is treated as a load balancer. The exit code is 1 if any load balancer does not confirm the change before the timeout expires.',
);

export const maintCommand = createStateCommand(
  "maint",
  "maint",
  'Takes NODE (default: the local member) out of rotation immediately, without waiting for in-flight requests. The member remains in the cluster with the tag state=maint until you run "gossipd ready". The exit code is 1 if any load balancer does not confirm the change before the timeout expires.',
);

export const readyCommand = createStateCommand(
  "ready",
  "ready",
  'Puts NODE (default: the local member) back into rotation after "gossipd drain" or "gossipd maint". The command deletes the member\'s state tag. If the member was started with "gossipd run", control of the tag returns to the application\'s readiness checks instead. The exit code is 1 if any load balancer does not confirm the change before the timeout expires.',
);

/**
 * Creates a command that sets a member's `state` tag and waits for the balancers to acknowledge it.
 */
function createStateCommand(name: string, state: MemberState, description: string): CliCommand {
  return {
    name,
    usage: "[options] [NODE]",
    description,
    positionals: "member",
    options: defineFlagsWithRpc({
      "-timeout DURATION": `Maximum time to wait for the load balancers (default ${formatDuration(defaultTimeout)}).`,
      "-no-wait": "Update the tag without waiting for the load balancers.",
    }),
    run: async (args, terminal) => {
      if (args.positionals.length > 1)
        throw new UsageError("Too many arguments. Specify at most one member.");
      return await withAgentConnection(args, terminal, (agent) =>
        runUntilInterrupted(terminal, () => changeState(state, agent, args, terminal)),
      );
    },
  };
}

async function changeState(
  state: MemberState,
  agent: RpcClient,
  args: ParsedArgs,
  terminal: Terminal,
): Promise<number> {
  const self = await fetchNodeName(agent, "Error");
  const node = args.positionals[0] ?? self;
  if (node === self)
    await withErrorPrefixAsync("Error setting tags", () => setLocalState(agent, state));
  else await setRemoteState(agent, node, state);
  terminal.out(
    `${escapeControlCharacters(node)} is ${state === "maint" ? "in maintenance" : state}\n`,
  );
  if (args.isEnabled("no-wait")) return 0;
  const target = state === "ready" ? "serving" : "out";
  const timeout = args.duration("timeout") ?? defaultTimeout;
  const progress = new StatusLine(terminal);
  const acks = await withErrorPrefixAsync("Error", () =>
    waitForBalancerDrainAcks(node, target, timeout, createBalancerCluster(agent), (updates) => {
      const waiting = updates.filter(({ done }) => !done);
      const descriptions = waiting.map(
        (ack) => `${formatBalancerName(ack)} (${describeAcknowledgement(ack, "out")})`,
      );
      if (descriptions.length > 0) progress.show(`Waiting for ${descriptions.join(", ")}`);
    }),
  );
  progress.clear();
  if (acks.length === 0) {
    terminal.out("No load balancers to wait for (no member has a balancer tag).\n");
    return 0;
  }
  const sorted = acks.toSorted((a, b) =>
    compareStrings(formatBalancerName(a), formatBalancerName(b)),
  );
  for (const ack of sorted)
    terminal.out(`${formatBalancerName(ack)}: ${describeAcknowledgement(ack, target)}\n`);
  const missing = sorted.filter(({ done }) => !done);
  if (missing.length === 0) {
    const traffic = target === "out" ? "no longer receiving" : "receiving";
    terminal.out(`${escapeControlCharacters(node)} is ${traffic} requests\n`);
    return 0;
  }
  const names = missing.map(formatBalancerName).join(", ");
  terminal.out(`Timed out after ${formatDuration(timeout)} waiting for ${names}\n`);
  return 1;
}

async function setLocalState(agent: RpcClient, state: MemberState): Promise<void> {
  if (state === "ready") await agent.setTags(new Map(), [stateTagName]);
  else await agent.setTags(new Map([[stateTagName, state]]), []);
}

/** Asks another member to set its state tag, because a member can change only its own tags. */
async function setRemoteState(agent: RpcClient, node: string, state: string): Promise<void> {
  const members = await withErrorPrefixAsync("Error getting members", () => agent.members());
  const member = members.find(({ name }) => name === node);
  const quoted = escapeControlCharacters(node);
  if (member === undefined)
    throw new OperatorError(
      `Unknown member "${quoted}". Run "gossipd members" to list the members.`,
    );
  if (member.status !== "alive") {
    throw new OperatorError(
      `Cannot change the state of ${quoted} because it is not alive (status: ${member.status}).`,
    );
  }
  const responses = await withErrorPrefixAsync("Error sending query", () =>
    collectQueryResponses(agent, {
      name: "lb-state",
      payload: `${node} ${state}`,
      filterNodes: [node],
      timeout: stateQueryTimeout,
      awaited: [node],
    }),
  );
  const payload = responses.get(node);
  const response = payload && Buffer.from(payload).toString().trim();
  if (response === undefined) {
    const tags = state === "ready" ? "-delete state" : `-set state=${state}`;
    throw new OperatorError(
      `${quoted} did not respond. If it is a Serf agent, run this on its host: serf tags ${tags}`,
    );
  }
  if (response !== state)
    throw new OperatorError(`${quoted} rejected the request: ${escapeControlCharacters(response)}`);
}

/** Adapts an RPC client to the interface used to wait for balancer acknowledgements. */
function createBalancerCluster(agent: RpcClient): BalancerDrainAckDeps {
  const balancerFilter = {
    name: "",
    status: "alive",
    tags: new Map([[balancerTagName, "[\\s\\S]+"]]),
  };
  return {
    now: () => performance.now(),
    sleep,
    balancers: () => agent.members(balancerFilter),
    query: (request, onReply) => queryMembers(agent, request, onReply),
  };
}

/** Formats a balancer's name, such as `edge on lb1`. */
function formatBalancerName({ balancer, member }: BalancerDrainAck): string {
  return escapeControlCharacters(balancer === "" ? member : `${balancer} on ${member}`);
}

function describeAcknowledgement(
  { done, inUse, state }: BalancerDrainAck,
  target: DrainTargetState,
): string {
  if (state === undefined) return "no response";
  if (state === "unknown") return "unknown (cannot query the proxy)";
  if (state === "out" && target === "serving" && done) return "out (not in any pool)";
  if (state === "out" || inUse === 0) return state;
  return `${state}, ${pluralize(inUse, "request")} in flight`;
}
