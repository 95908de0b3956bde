import { parseTagPairs, UsageError } from "../argv.js";
import type { Command } from "../command.js";
import { callAgent, defineClientFlags, rpcOptions } from "../rpc-options.js";

export const joinCommand: Command = {
  name: "join",
  usage: "[options] ADDRESS...",
  description:
    "Makes the agent join the cluster of which the addresses are members. One that answers is enough.",
  options: defineClientFlags({
    "-replay": "Deliver user events that happened before the join to this agent as well.",
  }),
  run: async (args, terminal) => {
    if (args.positionals.length === 0) {
      throw new UsageError("At least one address to join must be specified.");
    }
    const replay = args.isEnabled("replay");
    const count = await callAgent(args, terminal, "Error joining the cluster", (agent) =>
      agent.join(args.positionals, replay),
    );
    terminal.out(`Successfully joined cluster by contacting ${count} nodes.\n`);
    return 0;
  },
};

export const leaveCommand: Command = {
  name: "leave",
  usage: "[options]",
  description:
    "Makes the agent leave the cluster gracefully and stop. The other members see it as left, not as failed.",
  options: rpcOptions,
  run: async (args, terminal) => {
    await callAgent(args, terminal, "Error leaving", (agent) => agent.leave());
    terminal.out("Graceful leave complete\n");
    return 0;
  },
};

export const forceLeaveCommand: Command = {
  name: "force-leave",
  usage: "[options] NAME",
  description:
    "Declares a member that failed, and will not come back, as left, so that nobody tries to reach it any more. A member that is alive comes back by itself. Naming an unknown member is no error.",
  options: defineClientFlags({
    "-prune": "Forget the member at once instead of keeping it in the list as left.",
  }),
  positionals: "member",
  run: async (args, terminal) => {
    const [node] = args.positionals;
    if (node === undefined || args.positionals.length > 1) {
      throw new UsageError("A node name must be specified to force leave.");
    }
    const prune = args.isEnabled("prune");
    await callAgent(args, terminal, "Error force leaving", (agent) =>
      agent.forceLeave(node, prune),
    );
    return 0;
  },
};

export const tagsCommand: Command = {
  name: "tags",
  usage: "[options]",
  description:
    "Changes the tags of the running agent. All members learn of it; each of them gets a member-update event. Tags are deleted first, then set.",
  options: defineClientFlags({
    "-set KEY=VALUE...": "Add a tag or replace its value.",
    "-delete KEY...": "Remove a tag, if it is there.",
  }),
  run: async (args, terminal) => {
    const remove = args.strings("delete");
    if (args.strings("set").length === 0 && remove.length === 0)
      throw new UsageError("", "-set -delete");
    const set = parseTagPairs(args.strings("set"));
    await callAgent(args, terminal, "Error setting tags", (agent) => agent.setTags(set, remove));
    terminal.out("Successfully updated agent tags\n");
    return 0;
  },
};
