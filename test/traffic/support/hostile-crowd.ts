import { createInterface } from "node:readline";
import { Agent } from "../../../src/lib/index.ts";

/**
 * Usage: `hostile-crowd.js JOIN`
 *
 * Runs many members with arbitrary names and tags in one process. Each line on stdin is a JSON
 * array of `{name, bind, tags}`. Each entry starts a member, or replaces its tags if it already
 * exists. Prints `done` after each line.
 */
const [seedAddress = ""] = process.argv.slice(2);
/** In ms. Generous, because many simultaneous tag updates take a while to broadcast. */
const broadcastTimeout = 60_000;
const members = new Map<string, Agent>();

export interface HostileMemberSpec {
  readonly name: string;
  readonly bind: string;
  readonly tags: Readonly<Record<string, string>>;
}

async function upsertMember({ name, bind, tags }: HostileMemberSpec): Promise<void> {
  const existing = members.get(name);
  if (existing !== undefined) {
    const removedTags = Object.keys(existing.self.tags).filter((tag) => !(tag in tags));
    await existing.setTags(tags, removedTags);
    return;
  }
  const agent = await Agent.start({ name, bind, tags, join: [seedAddress], broadcastTimeout });
  members.set(name, agent);
}

// Exit when the parent process closes stdin.
const lines = createInterface({ input: process.stdin }).on("close", () => process.exit(0));
for await (const line of lines) {
  await Promise.all((JSON.parse(line) as HostileMemberSpec[]).map(upsertMember));
  process.stdout.write("done\n");
}
