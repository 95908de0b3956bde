import { expect, test, vi } from "vitest";
import { listLocalIps } from "../../../../src/doctor/host/ports.ts";
import { checkApplication } from "../../../../src/doctor/startup/application.ts";
import { createMember } from "../../../support/members.ts";
import { createSearchPath, summarizeFindings } from "../helpers.ts";

// The host's addresses cannot be changed without privileges.
vi.mock("../../../../src/doctor/host/ports.ts", async (importOriginal) => ({
  ...(await importOriginal()),
  listLocalIps: vi.fn(),
}));
vi.mock("../../../../src/system/network/listening-sockets.ts", async (importOriginal) => ({
  ...(await importOriginal()),
  listProcessTreeListeners: async () => [{ ip: "0.0.0.0", port: 8_080 }],
}));
vi.mock("../../../../src/system/network/probe.ts", async (importOriginal) => ({
  ...(await importOriginal()),
  tryConnect: async () => Object.assign(new Error("refused"), { code: "ECONNREFUSED" }),
}));

const application = {
  command: [process.execPath],
  folder: "/",
  phase: "running",
  pid: process.pid,
  restarts: 0,
  lastEnd: null,
  checks: [],
  isReady: true,
  complaint: null,
};

test.for([
  ["no other address", [], "fail"],
  ["a link-local IPv4 address", ["169.254.7.1"], "fail"],
  ["a routable IPv4 address", ["10.0.0.1"], "warn"],
])("an IPv4 listener of an IPv6 member with %s (%j) gets a %s", async ([, ips, result]) => {
  vi.mocked(listLocalIps).mockReturnValue(["127.0.0.1", "::1", "fd00::1", ...ips]);
  const member = createMember("web1", { ip: "fd00::1", tags: { port: "8080" } });
  const findings = await checkApplication(application, createSearchPath(), member);
  expect(summarizeFindings(findings)).toEqual([
    expect.stringContaining(`${result}: listening on port 8080 on IPv4 only`),
    ...(result === "warn" ? ["ok: running"] : []),
  ]);
});

test.for([
  [
    "a failing check",
    { isReady: false, complaint: "status 500" },
    ["fail: running but not ready: status 500"],
  ],
  [
    "a path that it does not need",
    { command: ["/bin/sleep", "--data-dir", "/nowhere/at/all"] },
    ["warn: directory does not exist", "ok: running"],
  ],
])(
  "a warning about the family does not change the result for an application with %s",
  async ([, state, expected]) => {
    vi.mocked(listLocalIps).mockReturnValue(["fd00::1", "10.0.0.1"]);
    const member = createMember("web1", { ip: "fd00::1", tags: { port: "8080" } });
    const findings = await checkApplication(
      { ...application, ...state },
      createSearchPath(),
      member,
    );
    expect(summarizeFindings(findings).filter((line) => !/^warn: .*IPv4 only/.test(line))).toEqual(
      expected,
    );
  },
);
