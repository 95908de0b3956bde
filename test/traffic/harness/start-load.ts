import { onTestFinished } from "vitest";
import { defaultWaitTimeout, eventually } from "../../support/harness/waiting.ts";
import { LoadGenerator, type LoadOptions } from "../support/load-client.ts";
import type { LoadReport } from "../support/load-recorder.ts";
import type { WebProcess } from "../support/web-process.ts";

/** Starts a load generator that is stopped when the test finishes, even if it fails. */
export function startLoad(options: LoadOptions): LoadGenerator {
  const load = LoadGenerator.start(options);
  onTestFinished(async () => void (await load.stop()));
  return load;
}

/**
 * Sends `count` requests that stay in flight until `web.release()`, and waits until they have reached `web`.
 * The report resolves when all of them have ended.
 */
export async function holdRequests(
  target: LoadOptions["target"],
  web: WebProcess,
  count = 1,
): Promise<{ readonly report: Promise<LoadReport> }> {
  const { arrived } = await web.fetchRequestCounts();
  const load = LoadGenerator.start({
    target,
    clients: { held: count },
    requestTimeout: defaultWaitTimeout,
  });
  try {
    await eventually(
      "the requests arrive",
      async () => (await web.fetchRequestCounts()).arrived >= arrived + count,
    );
  } catch (error) {
    void load.stop();
    throw error;
  }
  return { report: load.stop() };
}
