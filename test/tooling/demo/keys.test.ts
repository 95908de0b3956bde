import { PassThrough } from "node:stream";
import type { ReadStream } from "node:tty";
import { afterEach, expect, test, vi } from "vitest";
import type { DemoStep } from "../../../demo/expectation.ts";
import { InteractiveSession } from "../../../demo/interactive.ts";

const nodes = { running: ["web1", "web3"], stopped: ["web2"] };

afterEach(() => vi.restoreAllMocks());

/** Creates an interactive session whose steps never finish. */
function createSession(cluster = nodes) {
  const write = vi.spyOn(process.stdout, "write").mockReturnValue(true);
  const steps: DemoStep[] = [];
  const interactive = new InteractiveSession(cluster, {
    perform: (step) => new Promise(() => steps.push(step)),
  });
  const press = async (keys: string) => {
    for (const key of keys) interactive.handleKey(key);
    await Promise.resolve();
  };
  return {
    interactive,
    press,
    steps,
    output: () => write.mock.calls.map(([text]) => text).join(""),
  };
}

test.for([
  { keys: "a", step: { kind: "add", name: "web4" } },
  { keys: "3s", step: { kind: "stop", name: "web3" } },
  { keys: "3k", step: { kind: "kill", name: "web3" } },
  { keys: "31k", step: { kind: "kill", name: "web1" } },
  { keys: "r", step: { kind: "restart", name: "web2" } },
])("pressing $keys runs the step $step", async ({ keys, step }) => {
  const { press, steps } = createSession();
  await press(keys);
  expect(steps).toEqual([step]);
});

test.for([
  { keys: "2", cluster: nodes, text: /web2 is not running/ },
  { keys: "r", cluster: { ...nodes, stopped: [] }, text: /no stopped node to restart/ },
  { keys: "k", cluster: { ...nodes, running: ["web1"] }, text: /the last node must keep running/ },
  {
    keys: "a",
    cluster: { running: Array.from("13456789", (digit) => `web${digit}`), stopped: ["web2"] },
    text: /all nine node names are in use/,
  },
  { keys: "h", cluster: nodes, text: /this help/ },
  { keys: "x", cluster: nodes, text: /^$/ },
])("pressing $keys prints $text without running a step", async ({ cluster, keys, text }) => {
  const { press, output, steps } = createSession(cluster);
  await press(keys);
  expect(output()).toMatch(text);
  expect(steps).toEqual([]);
});

test.for(["q", "\x03", "\x04"])(
  "pressing %j quits, and the terminal is restored on abort",
  async (key) => {
    const modes: boolean[] = [];
    const input: PassThrough = Object.assign(new PassThrough(), {
      setRawMode: (isRaw: boolean) => {
        modes.push(isRaw);
        return input;
      },
    });
    const controller = new AbortController();
    const running = createSession().interactive.run(
      input as unknown as ReadStream,
      controller.signal,
    );
    input.write(key);
    await running;
    controller.abort();
    expect(modes).toEqual([true, false]);
  },
);
