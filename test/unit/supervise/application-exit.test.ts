import { expect, test } from "vitest";
import { classifyApplicationExit } from "../../../src/supervise/application-exit.ts";

test.for([
  ["terminated by SIGKILL", "killed"],
  ["exit status 137", "killed"],
  ["terminated by SIGSEGV", "crashed"],
  ["exit status 134", "crashed"],
  ["terminated by SIGTERM", "other"],
  ["exit status 1", "other"],
])("classifies %j as %s", ([description, kind]) => {
  expect(classifyApplicationExit(description)).toBe(kind);
});
