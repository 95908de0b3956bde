import { setTimeout as sleep } from "node:timers/promises";
import { compareStrings } from "../../base/compare-strings.js";
import { formatDuration } from "../../base/duration.js";
import { OperatorError, withPrefixAsync } from "../../base/errors.js";
import { balancerTag, stateTag } from "../../base/member.js";
import { pluralize } from "../../base/phrases.js";
import { type Millis, seconds } from "../../base/units.js";
import {
  type BalancerAck,
  type BalancerCluster,
  type DrainTarget,
  waitForBalancerAcks,
} from "../../lb/acknowledgement.js";
import type { RpcClient } from "../../rpc/client.js";
import { collectResponses, queryMembers } from "../../rpc/query-members.js";
import { UsageError } from "../argv.js";
import type { Command, ParsedArgs, Terminal } from "../command.js";
import { escapeControls } from "../output.js";
import { defineClientFlags, runUntilInterrupted, withAgent } from "../rpc-options.js";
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
  "Has the load balancers of the cluster send no new requests to NODE, by default the member of the running agent, and waits until those under way have ended. The member gets the tag state=draining and stays; take it back with ready. Load balancers are the members with a tag balancer. The exit code is 1 if one of them did not acknowledge it in time.",
);

export const maintCommand = createStateCommand(
  "maint",
  "maint",
  "Takes NODE, by default the member of the running agent, out of the load balancers at once, without waiting for requests under way, and keeps it out until ready. The member gets the tag state=maint. The exit code is 1 if a load balancer did not acknowledge it in time.",
);

export const readyCommand = createStateCommand(
  "ready",
  "ready",
  "Takes back what drain or maint did: NODE, by default the member of the running agent, loses its tag state, and load balancers send requests to it again. The exit code is 1 if one of them did not acknowledge it in time.",
);

/**
 * Creates a command that sets a member's `state` tag and waits for the balancers to acknowledge it.
 */
function createStateCommand(name: string, state: MemberState, description: string): Command {
  return {
    name,
    usage: "[options] [NODE]",
    description,
    positionals: "member",
    options: defineClientFlags({
      "-timeout DURATION": `How long the load balancers are waited for. Default ${formatDuration(defaultTimeout)}.`,
      "-no-wait": "Only set the tag, and do not wait for the load balancers.",
    }),
    run: async (args, terminal) => {
      if (args.positionals.length > 1) throw new UsageError("Name one node at most.");
      return await withAgent(args, terminal, (agent) =>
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
  if (node === self) await withPrefixAsync("Error setting tags", () => setLocalState(agent, state));
  else await setRemoteState(agent, node, state);
  terminal.out(`${escapeControls(node)} is ${state}\n`);
  if (args.isEnabled("no-wait")) return 0;
  const target = state === "ready" ? "serving" : "out";
  const timeout = args.duration("timeout") ?? defaultTimeout;
  const progress = new StatusLine(terminal);
  const acks = await withPrefixAsync("Error", () =>
    waitForBalancerAcks(node, target, timeout, createBalancerGroup(agent), (updates) => {
      const waiting = updates.filter(({ done }) => !done);
      const descriptions = waiting.map(
        (ack) => `${formatBalancerName(ack)} (${describeAcknowledgement(ack, "out")})`,
      );
      if (descriptions.length > 0) progress.show(`Waiting for ${descriptions.join(", ")}`);
    }),
  );
  progress.clear();
  if (acks.length === 0) {
    terminal.out("No member has a tag balancer: there is nobody to wait for.\n");
    return 0;
  }
  const sorted = acks.toSorted((a, b) =>
    compareStrings(formatBalancerName(a), formatBalancerName(b)),
  );
  for (const ack of sorted)
    terminal.out(`${formatBalancerName(ack)}: ${describeAcknowledgement(ack, target)}\n`);
  const missing = sorted.filter(({ done }) => !done);
  if (missing.length === 0) {
    const traffic = target === "out" ? "no requests any more" : "requests";
    terminal.out(`${escapeControls(node)} gets ${traffic}\n`);
    return 0;
  }
  const names = missing.map(formatBalancerName).join(", ");
  terminal.out(`Not acknowledged within ${formatDuration(timeout)}: ${names}\n`);
  return 1;
}

async function setLocalState(agent: RpcClient, state: MemberState): Promise<void> {
  if (state === "ready") await agent.setTags(new Map(), [stateTag]);
  else await agent.setTags(new Map([[stateTag, state]]), []);
}

/** Asks another member to set its state tag, because a member can change only its own tags. */
async function setRemoteState(agent: RpcClient, node: string, state: string): Promise<void> {
  const members = await withPrefixAsync("Error getting members", () => agent.members());
  const member = members.find(({ name }) => name === node);
  const quoted = escapeControls(node);
  if (member === undefined) throw new OperatorError(`There is no member ${quoted}`);
  if (member.status !== "alive") {
    throw new OperatorError(
      `${quoted} is ${member.status}, only a member that is alive can be asked`,
    );
  }
  const responses = await withPrefixAsync("Error sending query", () =>
    collectResponses(agent, {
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
      `${quoted} did not answer: an agent of Serf changes only its own tags, so on its machine: serf tags ${tags}`,
    );
  }
  if (response !== state) throw new OperatorError(`${quoted} refused: ${escapeControls(response)}`);
}

/** Adapts an RPC client to the interface used to wait for balancer acknowledgements. */
function createBalancerGroup(agent: RpcClient): BalancerCluster {
  const balancerFilter = { name: "", status: "alive", tags: new Map([[balancerTag, "[\\s\\S]+"]]) };
  return {
    now: () => performance.now(),
    sleep,
    balancers: () => agent.members(balancerFilter),
    query: (request, onReply) => queryMembers(agent, request, onReply),
  };
}

/** Formats a balancer's name, such as `edge on lb1`. */
function formatBalancerName({ balancer, member }: BalancerAck): string {
  return escapeControls(balancer === "" ? member : `${balancer} on ${member}`);
}

function describeAcknowledgement({ done, inUse, state }: BalancerAck, target: DrainTarget): string {
  if (state === undefined) return "no answer";
  if (state === "unknown") return "unknown, its proxy cannot be asked";
  if (state === "out" && target === "serving" && done) return "out, as it is not in its pools";
  if (state === "out" || inUse === 0) return state;
  return `${state}, ${pluralize(inUse, "request")} under way`;
}
