import { expect, test } from "vitest";
import { chooseProxy } from "../../../demo/proxy-choice.ts";

const findAmong = (installed) => (program) => (installed.includes(program) ? program : undefined);

test.for([
  { name: "auto", mode: "lb", hasProc: true, installed: ["nginx", "haproxy"], kind: "haproxy" },
  { name: "auto", mode: "lb", hasProc: true, installed: ["nginx"], kind: "nginx" },
  { name: "auto", mode: "lb", hasProc: true, installed: [], kind: "builtin" },
  { name: "auto", mode: "lb", hasProc: false, installed: ["nginx"], kind: "builtin" },
  { name: "auto", mode: "handler", hasProc: false, installed: ["nginx"], kind: "nginx" },
  { name: "nginx", mode: "lb", hasProc: true, installed: ["nginx", "haproxy"], kind: "nginx" },
  { name: "builtin", mode: "lb", hasProc: false, installed: ["haproxy"], kind: "builtin" },
])(
  "--proxy $name --mode $mode picks $kind from $installed (/proc: $hasProc)",
  ({ name, installed, kind, ...conditions }) => {
    expect(chooseProxy(name, { ...conditions, find: findAmong(installed) }).kind).toBe(kind);
  },
);

test.for([
  { hasProc: false, installed: ["nginx"], error: "needs Linux's /proc" },
  { hasProc: true, installed: ["haproxy"], error: "nginx is not installed" },
])("--proxy nginx --mode lb fails with $error", ({ hasProc, installed, error }) => {
  const conditions = { mode: "lb", hasProc, find: findAmong(installed) };
  expect(() => chooseProxy("nginx", conditions)).toThrow(error);
});
