import { expect, test } from "vitest";
import { parseHttpAddress } from "../../../../../src/agent/net/sockets/addresses.ts";

test.for([
  { text: "7380", host: "127.0.0.1", port: 7380 },
  { text: ":7380", host: "127.0.0.1", port: 7380 },
  { text: "0.0.0.0:7380", host: "0.0.0.0", port: 7380 },
  { text: "localhost:0", host: "localhost", port: 0 },
  { text: "[::1]:7380", host: "::1", port: 7380 },
  { text: "[::]:7380", host: "::", port: 7380 },
])("parses $text as port $port on $host", ({ text, host, port }) => {
  expect(parseHttpAddress(text)).toEqual({ kind: "tcp", host, port });
});

test("parses unix:/run/g.sock as a Unix socket path", () => {
  expect(parseHttpAddress("unix:/run/g.sock")).toEqual({ kind: "unix", path: "/run/g.sock" });
});

test.for([
  { text: "localhost", fault: "missing port (expected HOST:PORT, PORT or unix:/PATH)" },
  { text: "", fault: "missing port (expected HOST:PORT, PORT or unix:/PATH)" },
  { text: "127.0.0.1:x", fault: "unknown port" },
  { text: ":70000", fault: "invalid port" },
  { text: "70000", fault: "invalid port" },
  { text: "::1:80", fault: "too many colons" },
  { text: "unix:run/g.sock", fault: "the socket path must be absolute" },
  { text: "unix:", fault: "the socket path must be absolute" },
  { text: `unix:/${"x".repeat(107)}`, fault: "at most 107 bytes long" },
])("rejects the HTTP address '$text' with: $fault", ({ text, fault }) => {
  expect(() => parseHttpAddress(text)).toThrow(`-http-addr ${text}: `);
  expect(() => parseHttpAddress(text)).toThrow(fault);
});
