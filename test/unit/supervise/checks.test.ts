import { expect, test } from "vitest";
import { OperatorError } from "../../../src/base/errors.ts";
import {
  parseReadinessChecks,
  type ReadinessCheck,
  type ReadinessCheckSettings,
} from "../../../src/supervise/checks.ts";

const noChecks = { checkTcp: [], checkHttp: [], checkExec: [] };

test.for<{ text: string; check: ReadinessCheck }>([
  { text: "8080", check: { kind: "tcp", target: "127.0.0.1:8080", host: "127.0.0.1", port: 8080 } },
  {
    text: ":8080",
    check: { kind: "tcp", target: "127.0.0.1:8080", host: "127.0.0.1", port: 8080 },
  },
  {
    text: "db.example:5432",
    check: { kind: "tcp", target: "db.example:5432", host: "db.example", port: 5432 },
  },
  { text: "[::1]:80", check: { kind: "tcp", target: "::1:80", host: "::1", port: 80 } },
])("parses -check-tcp $text", ({ text, check }) => {
  expect(parseReadinessChecks({ ...noChecks, checkTcp: [text] })).toEqual([check]);
});

test.for<{ text: string; url: string }>([
  { text: "8080", url: "http://127.0.0.1:8080/" },
  { text: "8080/health?deep=1", url: "http://127.0.0.1:8080/health?deep=1" },
  { text: ":8080/health", url: "http://127.0.0.1:8080/health" },
  { text: "/health", url: "http://127.0.0.1/health" },
  { text: "web:8080/", url: "http://web:8080/" },
  { text: "http://[::1]:81/x", url: "http://[::1]:81/x" },
  { text: "https://localhost/x", url: "https://localhost/x" },
])("parses -check-http $text", ({ text, url }) => {
  expect(parseReadinessChecks({ ...noChecks, checkHttp: [text] })).toEqual([
    { kind: "http", target: url },
  ]);
});

test.for<{ given: Partial<ReadinessCheckSettings>; fault: RegExp }>([
  { given: { checkTcp: ["0"] }, fault: /^-check-tcp \(check_tcp\): invalid address "0"/ },
  { given: { checkTcp: ["65536"] }, fault: /invalid address "65536"/ },
  { given: { checkTcp: ["::1:80"] }, fault: /invalid address/ },
  { given: { checkTcp: ["web"] }, fault: /invalid address/ },
  {
    given: { checkHttp: ["99999/"] },
    fault: /^-check-http \(check_http\): invalid target "99999\/"/,
  },
  { given: { checkHttp: ["ht tp"] }, fault: /invalid target/ },
  { given: { checkHttp: ["0/"] }, fault: /invalid target/ },
  { given: { checkExec: ["a\0b"] }, fault: /NUL characters/ },
  {
    given: { checkExec: [" "] },
    fault: /^-check-exec \(check_exec\): the command must not be empty/,
  },
  {
    given: { checkTcp: Array.from({ length: 33 }, () => "80") },
    fault: /too many readiness checks: 33 configured/,
  },
])("rejects the invalid check settings $given", ({ given, fault }) => {
  expect(() => parseReadinessChecks({ ...noChecks, ...given })).toThrow(OperatorError);
  expect(() => parseReadinessChecks({ ...noChecks, ...given })).toThrow(fault);
});

test("accepts 32 checks, including the lowest and the highest port", () => {
  const given = { ...noChecks, checkTcp: ["1", "65535"], checkExec: Array(30).fill("true") };
  const checks = parseReadinessChecks(given);
  expect(checks).toHaveLength(32);
  expect(checks.at(-1)).toEqual({ kind: "exec", target: "true" });
});
