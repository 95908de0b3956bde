import { type ProcessEntry, readProcessEntry } from "./processes.ts";

/**
 * Whether a process is probably a command that a person has typed, rather than something that a script
 * has caused since `sinceTicks` (see {@link ProcessEntry.startTicks}).
 *
 * A script can have a terminal opened, as with `ssh -t`, so a new terminal counts only if it runs
 * nothing but this command, as with `docker compose exec`.
 */
export function isTypedCommand(
  command: ProcessEntry,
  sinceTicks: number,
  readEntry: typeof readProcessEntry = readProcessEntry,
): boolean {
  const isInForeground = command.foregroundPgid > 0 && command.foregroundPgid === command.pgid;
  if (!isInForeground || isInOwnJob(command, readEntry)) return false;
  if (command.pid === command.session) return true;
  // A terminal is as old as the leader of its session.
  const leader = readEntry(command.session);
  if (leader === undefined) return false;
  if (leader.startTicks < sinceTicks) return true;
  // With `use_pty`, sudo opens a terminal of its own, so the command is typed if sudo was.
  const opener = readEntry(leader.ppid);
  if (opener === undefined || !isTypedCommand(opener, sinceTicks, readEntry)) return false;
  // If sudo is all that its terminal runs, as in `ssh -t HOST sudo SCRIPT`, it must run nothing else.
  return opener.pid !== opener.session || command.ppid === leader.pid;
}

/**
 * Whether the process was started together with the agent, or by it, on the agent's terminal. Under
 * `docker run -t`, the entrypoint's services and the application of `gossipd run` are in the foreground.
 */
function isInOwnJob(command: ProcessEntry, readEntry: typeof readProcessEntry): boolean {
  const self = readEntry("self");
  if (self === undefined) return false;
  if (command.pgid === self.pgid) return true;
  let ancestor: ProcessEntry | undefined = command;
  while (ancestor?.session === self.session) {
    if (ancestor.pid === self.pid) return true;
    ancestor = readEntry(ancestor.ppid);
  }
  return false;
}
