import { expect, test } from "vitest";
import { initialNodes, scriptedSteps } from "../../../demo/demo.ts";
import {
  applyChange,
  type ClusterChange,
  type ExpectedServers,
} from "../../../demo/expectation.ts";

const variants = [
  {
    restartKilled: true,
    kinds: ["add", "kill", "restart", "restart", "stop"],
    last: ["web1", "web2", "web3", "web4"],
  },
  {
    restartKilled: false,
    kinds: ["add", "kill", "restart", "stop"],
    last: ["web1", "web2", "web4"],
  },
];

test.for(variants)(
  "every step of the demo script is valid for the cluster state left by the previous steps (restartKilled: $restartKilled)",
  ({ restartKilled, kinds, last }) => {
    const steps = scriptedSteps(restartKilled);
    let expected: ExpectedServers = new Map(
      initialNodes.map((name, host) => [name, `127.0.0.${host}:1`]),
    );
    const gone = new Set<string>();
    for (const [index, step] of steps.entries()) {
      const { kind, name } = step;
      const running = expected.has(name);
      if (kind === "stop" || kind === "kill") expect(running, `${kind} ${name}`).toBe(true);
      else expect(running, `${kind} ${name}`).toBe(false);
      if (kind === "restart") expect(gone).toContain(name);
      if (kind === "stop" || (kind === "kill" && restartKilled)) gone.add(name);
      const change: ClusterChange =
        kind === "add" || kind === "restart"
          ? { kind, name, address: `127.0.0.9:${index}` }
          : { kind, name };
      expected = applyChange(expected, change);
    }
    expect(steps.map((step) => step.kind).sort()).toEqual(kinds);
    expect([...expected.keys()].sort()).toEqual(last);
  },
);
