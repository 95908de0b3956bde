import { expect, test } from "vitest";
import { isServerBypassed } from "../../../src/supervise/stop-delivery.ts";

const worker = { id: "2", pid: 2, ppid: 1, name: "server" };
const shell = { ...worker, name: "sh" };
const plainShell = { ...shell, isShellWithoutTrap: true };
const grandchild = { id: "3", pid: 3, ppid: 2, name: "node" };
const sibling = { ...grandchild, id: "4", pid: 4 };
const greatGrandchild = { id: "5", pid: 5, ppid: 3, name: "node" };

test.for([
  ["a server without children", {}, false],
  ["a primary whose workers exit with it", { children: [worker] }, true],
  ["a primary whose workers remain", { children: [worker], remaining: [worker] }, true],
  ["a primary that has waited for its workers", { children: [worker], hasAwaited: true }, false],
  ["a server without a handler whose helper exits", { children: [shell], hasHandler: false }, true],
  ["a server whose helper remains", { children: [shell], remaining: [shell] }, false],
  ["npm, whose shell dies above a server", { children: [shell], remaining: [grandchild] }, false],
  ["a wrapper above a primary", { children: [shell], remaining: [shell, grandchild] }, true],
  [
    "node --run, whose shell remains",
    { children: [shell], remaining: [plainShell, grandchild] },
    false,
  ],
  [
    "a wrapper above a shell with two children",
    { children: [shell], remaining: [plainShell, grandchild, sibling] },
    true,
  ],
  [
    "node --run above a primary",
    { children: [shell], remaining: [plainShell, grandchild, greatGrandchild] },
    true,
  ],
  ["a wrapper on SIGQUIT", { children: [shell], remaining: [shell], signal: "SIGQUIT" }, true],
])("judges the death of %s", ([, stop, isBypassed]) => {
  const {
    children = [],
    hasAwaited = false,
    hasHandler = true,
    remaining = [],
    signal = "SIGTERM",
  } = stop;
  const main = { name: "server", hasHandler, children };
  expect(isServerBypassed({ signal, main, hasAwaited, remaining })).toBe(isBypassed);
});
