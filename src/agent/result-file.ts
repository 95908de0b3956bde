import { CoalescedTask } from "../base/coalesced-task.ts";
import { replaceFile } from "../system/files/replace-file.ts";
import { wrapSystemErrorAsync } from "../system/system-errors.ts";
import { resultFileEnvVariable } from "./config/environment-layer.ts";

/** Reports that the start or a reload has finished, with these errors. Rejects with `OperatorError`. */
export type ResultWriter = (errors: readonly string[]) => Promise<void>;

/**
 * Creates the writer of the file through which the systemd unit learns that the start or a reload
 * has finished. The unit removes the file and waits for it to appear. It has one line per error, so
 * an empty file means success.
 *
 * sd_notify cannot do this job: it has no message for a failed reload, and Node.js cannot send to
 * its datagram socket.
 *
 * Returns undefined if `env` does not name a file.
 */
export function createResultWriter(env: NodeJS.ProcessEnv): ResultWriter | undefined {
  const path = env[resultFileEnvVariable];
  // An agent that a handler or the application starts must not report in our place.
  delete env[resultFileEnvVariable];
  if (path === undefined || path === "") return undefined;
  let text = "";
  const write = new CoalescedTask(() => replaceFile(path, text, "owner"));
  return (errors) => {
    text = errors.map((error) => `${error}\n`).join("");
    return wrapSystemErrorAsync(`${resultFileEnvVariable}: cannot write ${path}`, () =>
      write.run(),
    );
  };
}
