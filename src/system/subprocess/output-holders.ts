import { hasListeningSocket } from "../network/listening-sockets.ts";
import { readDescriptorLink } from "../network/socket-table.ts";
import { isKnownProxy, listProcesses, type ProcessEntry } from "../processes/processes.ts";

/**
 * Whether a process whose stdout or stderr is `pipe`, such as `pipe:[1234]`, listens on a TCP port.
 *
 * A proxy that has dropped its privileges can be hidden even from root in a container. It is then
 * recognized by its name, if it belongs to `session`.
 */
export async function isHeldByListener(pipe: string, session: number): Promise<boolean> {
  const isListeningHolder = async ({ name, pid, ...entry }: ProcessEntry): Promise<boolean> => {
    const links = ["1", "2"].map((fd) => readDescriptorLink(pid, fd));
    if (links.includes(undefined)) return entry.session === session && isKnownProxy(name);
    return links.includes(pipe) && (await hasListeningSocket(pid)) === true;
  };
  // The newest processes usually come last.
  for (const entry of (await listProcesses()).toReversed())
    if (await isListeningHolder(entry)) return true;
  return false;
}
