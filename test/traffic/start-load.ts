import { onTestFinished } from "vitest";
import { Load, type LoadOptions } from "./support/load-client.js";

/** Starts a load that stops when the running test finishes, whether it passes or fails. */
export function startLoad(options: LoadOptions): Load {
  const load = Load.start(options);
  onTestFinished(async () => void (await load.stop()));
  return load;
}
