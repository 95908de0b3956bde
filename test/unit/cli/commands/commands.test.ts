import { expect, test } from "vitest";
import { runCommandLine } from "../../../../src/cli/main.ts";
import { FakeTerminal } from "../../../support/cli/fake-terminal.ts";
import { failureResult, runCliCommand, successResult } from "../../../support/cli/run-command.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";
import { refuseConnections } from "../../../support/system/refuse-connections.ts";

const cluster = [
  createMember("web-2", { ip: "10.0.0.2", port: 7947, tags: { role: "web", dc: "b" } }),
  createMember("db", { ip: "fd00::1", status: "failed" }),
  createMember("web-1", { ip: "10.0.0.1", tags: { role: "web" }, status: "leaving" }),
];

test("members lists members sorted by name", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = cluster;
  expect(await runCliCommand(fakeAgent, "members", "ignored")).toEqual(
    successResult(
      [
        "db     [fd00::1]:7946  failed   ",
        "web-1  10.0.0.1:7946   leaving  role=web",
        "web-2  10.0.0.2:7947   alive    dc=b,role=web\n",
      ].join("\n"),
    ),
  );
});

test("members -detailed adds the protocol version columns", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = cluster.slice(0, 2);
  const versions = "Protocol Version: 5  Available Protocol Range: [2, 5]";
  expect(await runCliCommand(fakeAgent, "members", "-detailed")).toEqual(
    successResult(
      `db     [fd00::1]:7946  failed                 ${versions}\nweb-2  10.0.0.2:7947   alive   dc=b,role=web  ${versions}\n`,
    ),
  );
});

test("members -format=json matches Serf's format", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = cluster.slice(0, 1);
  expect(await runCliCommand(fakeAgent, "members", "-format=json", "-detailed")).toEqual(
    successResult(`{
  "members": [
    {
      "name": "web-2",
      "addr": "10.0.0.2:7947",
      "port": 7947,
      "tags": {
        "dc": "b",
        "role": "web"
      },
      "status": "alive",
      "protocol": {
        "max": 5,
        "min": 2,
        "version": 5
      }
    }
  ]
}
`),
  );
});

test("members prints an empty line, or null in JSON, when nothing matches", async () => {
  const fakeAgent = await TestRpcServer.start();
  expect(await runCliCommand(fakeAgent, "members", "-name", "nobody")).toEqual(successResult("\n"));
  expect(await runCliCommand(fakeAgent, "members", "-format", "json")).toEqual(
    successResult('{\n  "members": null\n}\n'),
  );
});

test("members escapes control characters and spaces in names and tags", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = [
    createMember("evil  10.9.9.9:1  alive\nx", {
      tags: { a: "1\n2", b: "3\t4", c: "5|6", d: "7,8=9" },
    }),
    createMember("plain"),
    createMember("\u001b[2Jclear", { tags: { "k\r": "\u009b" } }),
  ];
  expect((await runCliCommand(fakeAgent, "members")).stdout.split("\n")).toEqual([
    "\\x1b[2Jclear                            127.0.0.1:7946  alive  k\\r=\\u009b",
    "evil\\x20\\x2010.9.9.9:1\\x20\\x20alive\\nx  127.0.0.1:7946  alive  a=1\\n2,b=3\\t4,c=5|6,d=7,8=9",
    "plain                                   127.0.0.1:7946  alive",
    "",
  ]);
  const { stdout } = await runCliCommand(fakeAgent, "members", "-format=json");
  const { members } = JSON.parse(stdout) as { members: { name: string; tags: object }[] };
  expect(members[1]).toMatchObject({
    name: "evil  10.9.9.9:1  alive\nx",
    tags: { a: "1\n2", b: "3\t4", c: "5|6", d: "7,8=9" },
  });
});

test.for([
  [
    ["-name", "web-."],
    ["web-1", "web-2"],
  ],
  [["-name", "web"], []],
  [["-status=leaving|failed"], ["db", "web-1"]],
  [
    ["-tag", "role=web", "-tag", "dc=.*"],
    ["web-1", "web-2"],
  ],
  [["-tag", "dc=b"], ["web-2"]],
  [
    ["-tag", "role="],
    ["db", "web-1", "web-2"],
  ],
] as const)("members with the flags %j lists %j", async ([flags, names]) => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = cluster;
  const { stdout } = await runCliCommand(fakeAgent, "members", ...flags);
  expect(
    stdout
      .split("\n")
      .map((row) => row.split(" ")[0])
      .filter((name) => name !== ""),
  ).toEqual(names);
});

test("members -role prints its deprecation warning to stdout for text and to stderr otherwise", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.memberList = cluster;
  const warning = "Deprecation warning: 'Role' has been replaced with 'Tags'\n";
  const text = await runCliCommand(fakeAgent, "members", "-role", "web", "-tag", "dc=b");
  expect(text).toEqual(successResult(`${warning}web-2  10.0.0.2:7947  alive  dc=b,role=web\n`));
  const json = await runCliCommand(fakeAgent, "members", "-role", "web", "-format", "json");
  expect(json.stderr).toBe(warning);
  const templated = await runCliCommand(
    fakeAgent,
    "members",
    "-role",
    "web",
    "-template",
    "{{ members.size }}",
  );
  expect([templated.stdout.trim(), templated.stderr]).toEqual(["2", warning]);
  expect(JSON.parse(json.stdout)).toMatchObject({
    members: [{ name: "web-1" }, { name: "web-2" }],
  });
  expect(await runCliCommand(fakeAgent, "members", "-role", "web", "-tag", "x")).toEqual({
    ...failureResult(`${warning}Error: Invalid tag: 'x'\n`),
    stderr: tagHint,
  });
});

const tagHint = "Write the tag as KEY=VALUE, such as role=web.\n";

test.for([
  ["members", "-tag=role:web"],
  ["query", "-tag=x", "load"],
  ["tags", "-set=x"],
  ["tags", "-set==x"],
] as const)("%s %s prints Serf's error on stdout and the fix on stderr", async (args) => {
  const tag = args[1].replace(/^-\w+=/, "");
  expect(await runCliCommand(await TestRpcServer.start(), ...args)).toEqual({
    ...failureResult(`Error: Invalid tag: '${tag}'\n`),
    stderr: tagHint,
  });
});

test.for([
  [["members", "-name", "("], "Error retrieving members: Failed to compile regex: (\n"],
  [["monitor", "-log-level=loud"], "Error starting monitor: Unknown log level: LOUD\n"],
  [["members", "-rpc-addr="], "Error connecting to Serf agent: dial tcp: missing address\n"],
  [
    ["members", "-rpc-addr=foo"],
    "Error connecting to Serf agent: dial tcp: address foo: missing port in address\n",
  ],
  [
    ["members", "-rpc-addr=[::1]"],
    "Error connecting to Serf agent: dial tcp: address [::1]: missing port in address\n",
  ],
  [
    ["members", "-rpc-addr=::1:1"],
    "Error connecting to Serf agent: dial tcp: address ::1:1: too many colons in address\n",
  ],
  [
    ["members", "-rpc-addr=a:99999"],
    "Error connecting to Serf agent: dial tcp: address 99999: invalid port\n",
  ],
] as const)("the command %j fails with a one-line error on stdout", async ([args, line]) => {
  expect(await runCliCommand(await TestRpcServer.start(), ...args)).toEqual(failureResult(line));
});

test.for([
  [["join", "a"], "Error joining the cluster: no such luck\n"],
  [["leave"], "Error leaving: no such luck\n"],
  [["force-leave", "a"], "Error force leaving: no such luck\n"],
  [["members"], "Error retrieving members: no such luck\n"],
  [["tags", "-delete=a"], "Error setting tags: no such luck\n"],
] as const)(
  "the command %j prints the agent's error with the same prefix as Serf",
  async ([args, line]) => {
    const fakeAgent = await TestRpcServer.start();
    fakeAgent.api.failure = "no such luck";
    expect(await runCliCommand(fakeAgent, ...args)).toEqual(failureResult(line));
  },
);

test.for([
  [["join"], "At least one address to join must be specified.\n\nUsage: gossipd join "],
  [["join", "-replay"], "At least one address to join must be specified.\n\nUsage: gossipd join "],
  [["force-leave"], "A node name must be specified to force leave.\n\nUsage: gossipd force-leave "],
  [
    ["force-leave", "a", "b"],
    "A node name must be specified to force leave.\n\nUsage: gossipd force-leave ",
  ],
  [["tags"], "Usage: gossipd tags [options]\n"],
] as const)(
  "%j prints the usage to stdout when arguments are missing or extra",
  async ([args, start]) => {
    const result = await runCliCommand(await TestRpcServer.start(), ...args);
    expect(result.stdout.startsWith(start)).toBe(true);
    expect(result).toMatchObject({ code: 1, stderr: "" });
  },
);

test("join reports the number of nodes contacted, or the failures", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.joinResult = { contacted: 2, error: "" };
  expect(await runCliCommand(fakeAgent, "join", "a", "-replay", "b", "--", "-x")).toEqual(
    successResult("Successfully joined cluster by contacting 2 nodes.\n"),
  );
  fakeAgent.api.joinResult = {
    contacted: 0,
    error: "1 error occurred:\n\t* Failed to join a: x\n\n",
  };
  expect(await runCliCommand(fakeAgent, "join", "a")).toEqual(
    failureResult("Error joining the cluster: 1 error occurred:\n\t* Failed to join a: x\n\n\n"),
  );
  expect(fakeAgent.api.calls).toEqual(["join a b -x true", "join a false"]);
});

test("leave, force-leave and tags send the matching RPC requests", async () => {
  const fakeAgent = await TestRpcServer.start();
  expect(await runCliCommand(fakeAgent, "force-leave", "a")).toEqual(successResult(""));
  expect(await runCliCommand(fakeAgent, "force-leave", "-prune", "a")).toEqual(successResult(""));
  expect(
    await runCliCommand(fakeAgent, "tags", "-set", "a=b=c", "-set=d=", "-delete", "e"),
  ).toEqual(successResult("Successfully updated agent tags\n"));
  expect(await runCliCommand(fakeAgent, "leave")).toEqual(
    successResult("Graceful leave complete\n"),
  );
  expect(fakeAgent.api.calls).toEqual([
    "forceLeave a false",
    "forceLeave a true",
    'setTags [["a","b=c"],["d",""]] ["e"]',
    "leave",
  ]);
});

test("info prints sorted sections as text and as JSON", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.statsSections = new Map([
    ["tags", new Map([["role", "web\nx"]])],
    ["agent", new Map([["name", "a"]])],
    ["event_handlers", new Map()],
  ]);
  expect(await runCliCommand(fakeAgent, "info")).toEqual(
    successResult("agent:\n\tname = a\nevent_handlers:\ntags:\n\trole = web\\nx\n"),
  );
  expect(await runCliCommand(fakeAgent, "info", "-format=json")).toEqual(
    successResult(
      '{\n  "agent": {\n    "name": "a"\n  },\n  "event_handlers": {},\n  "tags": {\n    "role": "web\\nx"\n  }\n}\n',
    ),
  );
});

test("-rpc-addr and -rpc-auth take precedence over SERF_RPC_ADDR and SERF_RPC_AUTH", async () => {
  const fakeAgent = await TestRpcServer.start({ authKey: "secret" });
  const address = `127.0.0.1:${fakeAgent.port}`;
  const runMembers = async (env: Record<string, string>, ...flags: string[]): Promise<string> => {
    const terminal = new FakeTerminal(env);
    await runCommandLine(["members", ...flags], terminal);
    return terminal.stdout;
  };
  const invalidToken = "Error connecting to Serf agent: Invalid authentication token\n";
  const authRequired = "Error retrieving members: Authentication required\n";
  expect(await runMembers({ SERF_RPC_ADDR: address, SERF_RPC_AUTH: "secret" })).toBe("\n");
  expect(await runMembers({ SERF_RPC_ADDR: address })).toBe(authRequired);
  expect(await runMembers({ SERF_RPC_ADDR: address, SERF_RPC_AUTH: "" })).toBe(authRequired);
  expect(await runMembers({ SERF_RPC_ADDR: address, SERF_RPC_AUTH: "wrong" })).toBe(invalidToken);
  const env = { SERF_RPC_ADDR: "127.0.0.1:1", SERF_RPC_AUTH: "wrong" };
  expect(await runMembers(env, "-rpc-addr", address, "-rpc-auth=secret")).toBe("\n");
  expect(await runMembers(env, "-rpc-addr", address, "-rpc-auth=")).toBe(authRequired);
});

test("falls back to GOSSIPD_RPC_ADDR and GOSSIPD_RPC_AUTH when the SERF_ variables are unset", async () => {
  const fakeAgent = await TestRpcServer.start({ authKey: "secret" });
  const address = `127.0.0.1:${fakeAgent.port}`;
  const runMembers = async (env: Record<string, string>): Promise<string> => {
    const terminal = new FakeTerminal({ GOSSIPD_RPC_AUTH: "secret", ...env });
    await runCommandLine(["members"], terminal);
    return terminal.stdout;
  };
  for (const host of ["127.0.0.1", "0.0.0.0", "", "[::ffff:127.0.0.1]"]) {
    expect(await runMembers({ GOSSIPD_RPC_ADDR: `${host}:${fakeAgent.port}` })).toBe("\n");
  }
  expect(await runMembers({ GOSSIPD_RPC_ADDR: `[::]:${fakeAgent.port}` })).toMatch(
    /^$|tcp \[::1\]:/,
  );
  expect(await runMembers({ SERF_RPC_ADDR: address, GOSSIPD_RPC_ADDR: "127.0.0.1:1" })).toBe("\n");
  expect(await runMembers({ SERF_RPC_ADDR: address, SERF_RPC_AUTH: "wrong" })).toContain(
    "Invalid auth",
  );
  refuseConnections();
  expect(await runMembers({ SERF_RPC_ADDR: "", GOSSIPD_RPC_ADDR: "" })).toContain("127.0.0.1:7373");
});

test("monitor streams logs and events until interrupted", async () => {
  const fakeAgent = await TestRpcServer.start();
  fakeAgent.api.backlog = ["2020/01/01 00:00:00 [INFO] agent: hello"];
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: `127.0.0.1:${fakeAgent.port}` });
  const code = runCommandLine(["monitor", "-log-level=debug"], terminal);
  await eventually("the monitor to follow", () => fakeAgent.api.subscriptions === 2);
  fakeAgent.api.log("new\nlines");
  const payload = Buffer.alloc(0);
  fakeAgent.api.emit({ kind: "user", ltime: 1, name: "deploy", payload, coalesce: false });
  await eventually("the event to be shown", () => terminal.stdout.includes("Payload"));
  terminal.interrupt();
  expect(await code).toBe(0);
  expect(terminal.stdout).toBe(
    '2020/01/01 00:00:00 [INFO] agent: hello\nnew\nlines\nEvent Info:\n\tCoalesce: false\n\tEvent: "user"\n\tLTime: 1\n\tName: "deploy"\n\tPayload: <nil>\n',
  );
  expect(terminal.stderr).toBe("");
});

test("monitor exits with 1 when the agent disconnects", async () => {
  const fakeAgent = await TestRpcServer.start();
  const terminal = new FakeTerminal({ SERF_RPC_ADDR: `127.0.0.1:${fakeAgent.port}` });
  const code = runCommandLine(["monitor"], terminal);
  await eventually("the monitor to follow", () => fakeAgent.api.subscriptions === 2);
  await fakeAgent.server.close();
  expect(await code).toBe(1);
  expect(terminal.stdout).toBe(
    "\nRemote side ended the monitor! This usually means that the\nremote side has exited or crashed.\n",
  );
});
