import { setTimeout as sleep } from "node:timers/promises";
import { compareStrings } from "../../base/compare-texts.js";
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
import { collectResponses, queryMembers } from "../../rpc/ask-members.js";
import type { RpcClient } from "../../rpc/client.js";
import { UsageError } from "../argv.js";
import { ownName } from "../asking.js";
import type { Arguments, Command, Terminal } from "../command.js";
import { escapeControls } from "../output.js";
import { clientFlags, unlessInterrupted, withAgent } from "../rpc-options.js";
import { StatusLine } from "../status-line.js";

/** Value of the `state` tag. `ready` is equivalent to having no tag. */
type State = "draining" | "maint" | "ready";

const defaultTimeout: Millis = seconds(10);

/** Timeout of the `lb-state` query. */
const stateTime: Millis = seconds(6);

export const drainCommand = stateCommand(
  "drain",
  "draining",
  "Has the load balancers of the cluster send no new requests to NODE, by default the member of the running agent, and waits until those under way have ended. The member gets the tag state=draining and stays; take it back with ready. Load balancers are the members with a tag balancer. The exit code is 1 if one of them did not acknowledge it in time.",
);

export const maintCommand = stateCommand(
  "maint",
  "maint",
  "Takes NODE, by default the member of the running agent, out of the load balancers at once, without waiting for requests under way, and keeps it out until ready. The member gets the tag state=maint. The exit code is 1 if a load balancer did not acknowledge it in time.",
);

export const readyCommand = stateCommand(
  "ready",
  "ready",
  "Takes back what drain or maint did: NODE, by default the member of the running agent, loses its tag state, and load balancers send requests to it again. The exit code is 1 if one of them did not acknowledge it in time.",
);

/**
 * Creates a command that sets a member's `state` tag and waits for the balancers to acknowledge it.
 */
function stateCommand(name: string, state: State, about: string): Command {
  return {
    name,
    usage: "[options] [NODE]",
    about,
    positionals: "member",
    options: clientFlags({
      "-timeout DURATION": `How long the load balancers are waited for. Default ${formatDuration(defaultTimeout)}.`,
      "-no-wait": "Only set the tag, and do not wait for the load balancers.",
    }),
    run: async (args, terminal) => {
      if (args.positionals.length > 1) throw new UsageError("Name one node at most.");
      return await withAgent(args, terminal, (agent) =>
        unlessInterrupted(terminal, () => carryOut(state, agent, args, terminal)),
      );
    },
  };
}

async function carryOut(
  state: State,
  agent: RpcClient,
  args: Arguments,
  terminal: Terminal,
): Promise<number> {
  const self = await ownName(agent, "Error");
  const node = args.positionals[0] ?? self;
  if (node === self) await withPrefixAsync("Error setting tags", () => setOwnState(agent, state));
  else await setStateOf(agent, node, state);
  terminal.out(`${escapeControls(node)} is ${state}\n`);
  if (args.isOn("no-wait")) return 0;
  const wanted = state === "ready" ? "serving" : "out";
  const limit = args.duration("timeout") ?? defaultTimeout;
  const progress = new StatusLine(terminal);
  const answers = await withPrefixAsync("Error", () =>
    waitForBalancerAcks(node, wanted, limit, groupOf(agent), (news) => {
      const waiting = news.filter(({ done }) => !done);
      const texts = waiting.map((one) => `${nameOf(one)} (${describeAcknowledgement(one, "out")})`);
      if (texts.length > 0) progress.show(`Waiting for ${texts.join(", ")}`);
    }),
  );
  progress.clear();
  if (answers.length === 0) {
    terminal.out("No member has a tag balancer: there is nobody to wait for.\n");
    return 0;
  }
  const sorted = answers.toSorted((one, other) => compareStrings(nameOf(one), nameOf(other)));
  for (const answer of sorted)
    terminal.out(`${nameOf(answer)}: ${describeAcknowledgement(answer, wanted)}\n`);
  const missing = sorted.filter(({ done }) => !done);
  if (missing.length === 0) {
    const gets = wanted === "out" ? "no requests any more" : "requests";
    terminal.out(`${escapeControls(node)} gets ${gets}\n`);
    return 0;
  }
  const names = missing.map(nameOf).join(", ");
  terminal.out(`Not acknowledged within ${formatDuration(limit)}: ${names}\n`);
  return 1;
}

async function setOwnState(agent: RpcClient, state: State): Promise<void> {
  if (state === "ready") await agent.setTags(new Map(), [stateTag]);
  else await agent.setTags(new Map([[stateTag, state]]), []);
}

/** Asks another member to set its state tag, because a member can change only its own tags. */
async function setStateOf(agent: RpcClient, node: string, state: string): Promise<void> {
  const found = await withPrefixAsync("Error getting members", () => agent.members());
  const member = found.find(({ name }) => name === node);
  const quoted = escapeControls(node);
  if (member === undefined) throw new OperatorError(`There is no member ${quoted}`);
  if (member.status !== "alive") {
    throw new OperatorError(
      `${quoted} is ${member.status}, only a member that is alive can be asked`,
    );
  }
  const answers = await withPrefixAsync("Error sending query", () =>
    collectResponses(agent, {
      name: "lb-state",
      payload: `${node} ${state}`,
      filterNodes: [node],
      timeout: stateTime,
      awaited: [node],
    }),
  );
  const said = answers.get(node);
  const answer = said && Buffer.from(said).toString().trim();
  if (answer === undefined) {
    const tags = state === "ready" ? "-delete state" : `-set state=${state}`;
    throw new OperatorError(
      `${quoted} did not answer: an agent of Serf changes only its own tags, so on its machine: serf tags ${tags}`,
    );
  }
  if (answer !== state) throw new OperatorError(`${quoted} refused: ${escapeControls(answer)}`);
}

/** Adapts an RPC client to the interface used to wait for balancer acknowledgements. */
function groupOf(agent: RpcClient): BalancerCluster {
  const isBalancer = { name: "", status: "alive", tags: new Map([[balancerTag, "[\\s\\S]+"]]) };
  return {
    now: () => performance.now(),
    sleep,
    balancers: () => agent.members(isBalancer),
    query: (question, take) => queryMembers(agent, question, take),
  };
}

/** Formats a balancer's name, such as `edge on lb1`. */
function nameOf({ balancer, member }: BalancerAck): string {
  return escapeControls(balancer === "" ? member : `${balancer} on ${member}`);
}

function describeAcknowledgement({ done, inUse, state }: BalancerAck, wanted: DrainTarget): string {
  if (state === undefined) return "no answer";
  if (state === "unknown") return "unknown, its proxy cannot be asked";
  if (state === "out" && wanted === "serving" && done) return "out, as it is not in its pools";
  if (state === "out" || inUse === 0) return state;
  return `${state}, ${pluralize(inUse, "request")} under way`;
}
