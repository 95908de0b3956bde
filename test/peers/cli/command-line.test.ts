import { spawn } from "node:child_process";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Agent, type CliResult } from "../../support/agent/agents.ts";
import { ClientMatrix, longQueryTimeout } from "../../support/agent/client-matrix.ts";
import { Observer } from "../../support/agent/observer.ts";
import { type AgentKind, gossipdBin } from "../../support/harness/agent-process.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const kinds: readonly AgentKind[] = ["serf", "gossipd"];

/**
 * Sorts the output and masks durations. Serf prints members and tags in random order, whereas
 * gossipd's order is fixed.
 */
function normalizeOutput(text: string): string[] {
  if (text.startsWith('{\n  "Acks"')) return [normalizeQueryJson(text)];
  return text
    .replace(/rtt: \d+\.\d{3} ms/, "rtt: some time")
    .replace(/\d+\.\d\d sec/g, "some time")
    .trimEnd()
    .split("\n")
    .map((line) => {
      const cells = line.trimEnd().split(/ {2,}/);
      const tags = cells[3];
      if (tags?.includes("=")) cells[3] = tags.split(",").sort().join(",");
      return cells.join("  ");
    })
    .sort();
}

function normalizeQueryJson(text: string): string {
  const { Acks, Responses } = JSON.parse(text) as { Acks: string[] | null; Responses: object };
  return JSON.stringify({
    Acks: Acks?.sort() ?? Acks,
    Responses: Object.entries(Responses).sort(),
  });
}

describe.skipIf(missingPrograms("serf").length > 0)("CLI output compatibility with Serf", () => {
  const ip = freshNet();
  const agents = new Map<AgentKind, Agent>();
  const matrix = new ClientMatrix(agents);
  const started: Agent[] = [];

  const start = async (
    kind: AgentKind,
    name: string,
    host: number,
    args: string[],
  ): Promise<Agent> => {
    const agent = await Agent.start({ kind, name, ip: ip(host), args });
    started.push(agent);
    return agent;
  };

  beforeAll(async () => {
    const handler = "-event-handler=query:load=echo hi from $SERF_SELF_NAME";
    const [web, db] = [
      ["-tag=role=web", "-tag=a=1"],
      ["-tag=role=db", "-tag=b=x=y,z"],
    ];
    agents.set("serf", await start("serf", "stock", 1, [...web, handler]));
    agents.set("gossipd", await start("gossipd", "gossipd", 2, [...db, handler]));
    const joined = await (agents.get("gossipd") as Agent).cli(["join", `${ip(1)}:7946`]);
    expect(joined.stdout).toBe("Successfully joined cluster by contacting 1 nodes.\n");
    await eventually("both see both", async () => {
      for (const agent of agents.values()) {
        if (Object.values(await agent.statuses()).join() !== "alive,alive") return false;
      }
      return true;
    });
  });

  afterAll(async () => {
    for (const agent of started) await agent.end();
  });

  type Agents = ReadonlyMap<AgentKind, Agent>;

  /** Runs a command for each client/agent combination, one at a time. */
  async function runSequentially(
    args: readonly string[],
    targets: Agents = agents,
  ): Promise<Map<string, CliResult>> {
    const results = new Map<string, CliResult>();
    for (const client of kinds) {
      for (const [kind, agent] of targets) {
        results.set(`${client} asks ${kind}`, await agent.cli(args, client));
      }
    }
    return results;
  }

  /** Like {@link runSequentially}, but concurrent. For slow commands that have no side effects. */
  async function runConcurrently(args: readonly string[]): Promise<Map<string, CliResult>> {
    const pairs = kinds.flatMap((client) => [...agents].map((pair) => [client, ...pair] as const));
    const results = pairs.map(async ([client, kind, agent]) => {
      return [`${client} asks ${kind}`, await agent.cli(args, client)] as const;
    });
    return new Map(await Promise.all(results));
  }

  /** Like {@link runConcurrently}, for commands that send a query. Calls may overlap. */
  async function runQuery(args: readonly string[]): Promise<Map<string, CliResult>> {
    const results = await matrix.query(args);
    return new Map(results.map(({ client, agent, result }) => [`${client} asks ${agent}`, result]));
  }

  function expectSameOutput(results: ReadonlyMap<string, CliResult>): CliResult {
    const reference = results.get("serf asks serf") as CliResult;
    for (const [pair, { code, stdout, stderr }] of results) {
      expect({ who: pair, code, lines: normalizeOutput(stdout), stderr }).toEqual({
        who: pair,
        code: reference.code,
        lines: normalizeOutput(reference.stdout),
        stderr: reference.stderr,
      });
    }
    return reference;
  }

  test.each([
    [["members"]],
    [["members", "-detailed"]],
    [["members", "-status", "alive"]],
    [["members", "-status=failed"]],
    [["members", "-name", "g.*"]],
    [["members", "-tag", "role=w.b", "-tag", "a=.*"]],
    [["members", "-tag", "role=stock|db"]],
    [["members", "-role=db"]],
    [["members", "-format=json", "-name=gossipd"]],
    [["members", "-format", "json", "-status", "nothing"]],
    [["members", "-format=yaml"]],
    [["members", "-detailed=false"]],
    [["tags", "-set", "new=1"]],
    [["tags", "-set", "new=2=3", "-delete", "absent"]],
    [["tags", "-delete", "new"]],
    [["force-leave", "nobody"]],
    [["force-leave", "-prune", "nobody"]],
    [["join", "-replay", ip(1), ip(2)]],
    [["join", `${ip(250)}:7946`]],
  ])("%j prints the same output for every client and agent", async (args) => {
    expectSameOutput(await runSequentially(args));
  });

  test.each([
    [["members", "-tag", "nonsense"]],
    [["tags", "-set", "nonsense"]],
    [["query", "-tag=nonsense", "load"]],
  ])("%j prints the same error on stdout for every client and agent", async (args) => {
    for (const result of (await runSequentially(args)).values())
      expect(result).toMatchObject({ code: 1, stdout: "Error: Invalid tag: 'nonsense'\n" });
  });

  const long = "x".repeat(1_100);

  test.each([
    [["event", "deploy"]],
    [["event", "-coalesce=false", "deploy", "v1"]],
    [["event", ""]],
    [["event", "_serf_x"]],
    [["event", "deploy", long]],
    [["query", "_serf_ping", "x"]],
    [["query", "_serf_list-keys"]],
    [["query", "load", long]],
    [["query", "-format=yaml", "load"]],
    [["query", "-relay-factor=256", "load"]],
    [["keys", "-install=MDEyMzQ1Njc4OWFiY2RlRg=="]],
    [["keys", "-list"]],
    [["keys", "-use=bad"]],
    [["keys", "-list", "-use=a"]],
    [["rtt", "nobody"]],
    [["rtt", "stock", "nobody"]],
  ])("%j prints the same output for every client and agent", async (args) => {
    expectSameOutput(await runConcurrently(args));
  });

  describe("queries that run until their timeout", () => {
    const commands = [
      ["query", longQueryTimeout, "load"],
      ["query", longQueryTimeout, "-format=json", "load", "payload"],
      ["query", longQueryTimeout, "-no-ack", "load"],
      ["query", longQueryTimeout, "-no-ack", "-format=json", "nobody"],
      ["query", longQueryTimeout, "-node=gossipd", "load"],
      ["query", longQueryTimeout, "-tag=role=w", "-node=stock", "-node=gossipd", "load"],
      ["query", longQueryTimeout, "-tag=role=^w.b$", "-tag=absent=", "load"],
      ["query", longQueryTimeout, "-tag=role=(", "load"],
      ["query", longQueryTimeout, "-relay-factor=1", "load"],
      ["query", longQueryTimeout, "_serf_ping"],
    ];
    const results = new Map<readonly string[], Map<string, CliResult>>();

    beforeAll(async () => {
      await Promise.all(commands.map(async (args) => results.set(args, await runQuery(args))));
    });

    test.for(commands.map((args) => [args] as const))(
      "%j prints the same output for every client and agent",
      ([args]) => {
        expectSameOutput(results.get(args) as Map<string, CliResult>);
      },
    );
  });

  test("a negative query timeout ends the query without replies", async () => {
    expectSameOutput(await runQuery(["query", "-timeout=-1s", "-format=json", "load"]));
  });

  test("rtt prints the same estimate format for every client and agent", async () => {
    await eventually("coordinates are known", async () => {
      const results = await runConcurrently(["rtt", "stock", "gossipd"]);
      return [...results.values()].every(({ code }) => code === 0);
    });
    expectSameOutput(await runConcurrently(["rtt", "gossipd", "stock"]));
    for (const [pair, { stdout }] of await runConcurrently(["rtt", "gossipd"])) {
      const localName = pair.endsWith("serf") ? "stock" : "gossipd";
      expect(stdout).toMatch(
        new RegExp(`^Estimated gossipd <-> ${localName} rtt: \\d+\\.\\d{3} ms\n$`),
      );
    }
  });

  test("reachability -verbose contacts all nodes for every client and agent", async () => {
    const { code } = expectSameOutput(await runQuery(["reachability", "-verbose"]));
    expect(code).toBe(0);
  });

  test.each(kinds)(
    "query -early returns before the query timeout when connected to a %s agent",
    async (kind) => {
      const agent = agents.get(kind) as Agent;
      const query = await agent.cli(["query", "-early", "-timeout=1h", "load"], "gossipd");
      expect(query.code).toBe(0);
      expect(query.stdout).toContain("Total Responses: 2\n");
      const tags = ["-tag=role=^d", "-tag=b=y,"];
      const filtered = await agent.cli(
        ["query", "-early", "-timeout=1h", ...tags, "load"],
        "gossipd",
      );
      expect(filtered.stdout).toContain("Response from 'gossipd': hi from gossipd\nTotal Acks:");
      const reached = await agent.cli(["reachability", "-early"], "gossipd");
      expect(reached.stdout).toContain("Successfully contacted all live nodes\n");
    },
  );

  test.each(kinds)(
    "the %s client's query command exits with status 1 and prints no totals on SIGINT",
    async (client) => {
      for (const agent of agents.values()) {
        const args = ["query", `-rpc-addr=${agent.rpc}`, "-timeout=1h", "load"];
        const { text, child, exited } = spawnClient(client, args);
        await eventually("a response", () => text().includes("Response"), { last: text });
        child.kill("SIGINT");
        expect(await exited).toBe(1);
        expect(text()).not.toContain("Total");
      }
    },
  );

  test.each([
    [["members", "-bogus"]],
    [["force-leave"]],
    [["force-leave", "a", "b"]],
    [["tags"]],
    [["join"]],
    [["event"]],
    [["event", "a", "b", "c"]],
    [["query"]],
    [["query", "a", "b", "c"]],
    [["query", "-timeout=5", "a"]],
    [["keys"]],
    [["keys", "-use="]],
    [["rtt"]],
    [["rtt", "a", "b", "c"]],
    [["reachability", "-x"]],
  ])("%j fails the same way for every client and agent", async (args) => {
    const outcomes = new Set<string>();
    for (const { code, stdout, stderr } of (await runSequentially(args)).values()) {
      const [first] = stdout.split("\n");
      // gossipd words its usage texts differently, but the output stream and exit code must match
      // Serf's.
      const usage = first?.startsWith("Usage:") ? "usage" : first;
      outcomes.add(JSON.stringify({ code, first: usage, complains: stderr !== "" }));
    }
    expect([...outcomes]).toHaveLength(1);
  });

  test("info has the same sections and keys as Serf", async () => {
    const shapes = [];
    for (const [pair, { code, stdout }] of await runSequentially(["info", "-format=json"])) {
      const info = JSON.parse(stdout) as Record<string, Record<string, string>>;
      const keys = Object.entries(info)
        .filter(([section]) => section !== "tags")
        .map(([section, values]) => `${section}: ${Object.keys(values).sort().join(" ")}`);
      shapes.push({ who: pair, code, keys: keys.sort() });
    }
    const [first] = shapes;
    for (const shape of shapes) expect(shape).toEqual({ ...first, who: shape.who });
  });

  test("info prints sections and indented keys", async () => {
    for (const [pair, { stdout }] of await runSequentially(["info"])) {
      const lines = stdout.trimEnd().split("\n");
      expect({ who: pair, head: lines[0] }).toEqual({ who: pair, head: "agent:" });
      expect(lines.every((line) => /^(\S+:|\t\S.* = .*)$/.test(line))).toBe(true);
    }
  });

  test.each(kinds)("the %s client reports the address of an unreachable agent", async (client) => {
    const [stock] = agents.values();
    const unusedAddress = `${ip(251)}:7373`;
    const { code, stdout } = await (stock as Agent).cli(
      ["members", `-rpc-addr=${unusedAddress}`],
      client,
    );
    expect(code).toBe(1);
    expect(stdout).toBe(
      `Error connecting to Serf agent: dial tcp ${unusedAddress}: connect: connection refused\n`,
    );
  });

  test.each(kinds.flatMap((client) => kinds.map((kind) => [client, kind] as const)))(
    "%s monitor streams the log and events of a %s agent",
    async (client, kind) => {
      const agent = agents.get(kind) as Agent;
      const args = ["monitor", `-rpc-addr=${agent.rpc}`, "-log-level=debug"];
      const { text, child, exited } = spawnClient(client, args);
      await waitForSubscription(text);
      await agent.cli(["tags", "-set", `seen=${client}`]);
      await eventually("the event is shown", () => /Event Info:\n\t/.test(text()), { last: text });
      await eventually("its kind is shown", () => text().includes('"member-update"'), {
        last: text,
      });
      child.kill("SIGINT");
      expect(await exited).toBe(0);
      expect(text()).toMatch(/^\d{4}\/\d\d\/\d\d \d\d:\d\d:\d\d \[INFO\] /m);
    },
  );

  test.each(kinds)(
    "the Serf and gossipd monitor commands print identical events for a %s agent",
    async (kind) => {
      const agent = agents.get(kind) as Agent;
      const monitors = kinds.map((client) =>
        spawnClient(client, ["monitor", `-rpc-addr=${agent.rpc}`]),
      );
      for (const { text } of monitors) await waitForSubscription(text);
      const specialChars = 'ü"\\ \u0001\u200b\u{1f600}';
      await agent.cli(["event", "-coalesce=false", specialChars, "a\nbé"]);
      await agent.cli(["event", "-coalesce=false", "empty"]);
      await agent.cli(["query", "-timeout=200ms", specialChars, "payload"]);
      // The value identifies this test's update. That of an earlier test may reach only one monitor.
      const marker = `${kind}-${"v".repeat(200)}`;
      await agent.cli(["tags", "-set", `seen=${specialChars}`, "-set", `long=${marker}`]);
      const isUpdate = (info: string): boolean => info.includes('"member-update"');
      const isOwnUpdate = (info: string): boolean => isUpdate(info) && info.includes(marker);
      const printedEvents: string[][] = [];
      for (const { text, child, exited } of monitors) {
        await eventually("the update is shown", () => parseEventInfos(text()).some(isOwnUpdate), {
          last: text,
        });
        child.kill("SIGINT");
        expect(await exited).toBe(0);
        printedEvents.push(
          parseEventInfos(text()).filter((info) => !isUpdate(info) || isOwnUpdate(info)),
        );
      }
      expect(printedEvents[0]).toHaveLength(4);
      expect(printedEvents[1]).toEqual(printedEvents[0]);
      await agent.cli(["tags", "-delete=seen", "-delete=long"]);
    },
  );

  test("the keys command prints the same output for every client and agent in an encrypted cluster", async () => {
    const key = (letter: string): string => Buffer.from(letter.repeat(32)).toString("base64");
    const encrypted = new Map<AgentKind, Agent>();
    const first = [`-encrypt=${key("a")}`];
    encrypted.set("serf", await start("serf", "stock-e", 11, first));
    const join = `-join=${ip(11)}:7946`;
    encrypted.set("gossipd", await start("gossipd", "gossipd-e", 12, [...first, join]));
    for (const [args, code] of [
      [["-list"], 0],
      [[`-install=${key("b")}`], 0],
      [["-list"], 0],
      [[`-use=${key("b")}`], 0],
      [[`-remove=${key("b")}`], 1],
      [[`-use=${key("c")}`], 1],
      [[`-remove=${key("a")}`], 0],
      [["-list"], 0],
      [["-install=YWJj"], 1],
      [["-install=YWJ"], 1],
    ] as const) {
      const reference = expectSameOutput(await runSequentially(["keys", ...args], encrypted));
      expect({ args, code: reference.code }).toEqual({ args, code });
    }
  });

  test("reachability lists a live member that does not ack, for every client and agent", async () => {
    // This member answers probes but not queries. A killed agent would be declared failed at some
    // point during the test, and reachability ignores failed members.
    const silent = new Observer("silent", ip(3));
    await silent.open();
    onTestFinished(() => silent.close());
    for (const agent of agents.values()) await silent.join(agent.ip);
    await eventually("all see it", async () => {
      for (const agent of agents.values()) {
        if ((await agent.statuses()).silent !== "alive") return false;
      }
      return true;
    });
    for (const [pair, { code, stdout }] of await runQuery(["reachability"])) {
      // The advice that follows is worded differently in gossipd.
      expect({ who: pair, code, lines: stdout.split("\n").slice(0, 4) }).toEqual({
        who: pair,
        code: 1,
        lines: [
          "Total members: 3, live members: 3",
          "Starting reachability test...",
          "Received less acks than live nodes! Missing acks from:",
          "\tsilent",
        ],
      });
    }
  });

  test("the Serf CLI can make a gossipd agent leave, and vice versa", async () => {
    for (const [client, kind] of [
      ["serf", "gossipd"],
      ["gossipd", "serf"],
    ] as const) {
      const agent = agents.get(kind) as Agent;
      const { code, stdout } = await agent.cli(["leave"], client);
      expect({ client, code, stdout }).toEqual({
        client,
        code: 0,
        stdout: "Graceful leave complete\n",
      });
      expect(await agent.exited).toBe(0);
    }
  });
});

/** Both monitors subscribe to events before they ask for the log, so a log line proves the subscription. */
async function waitForSubscription(text: () => string): Promise<void> {
  await eventually("the backlog is shown", () => /^\d{4}\/.* \[INFO\] /m.test(text()), {
    last: text,
  });
}

/** The events in a monitor's output, each with its fields sorted. */
function parseEventInfos(text: string): string[] {
  return [...text.matchAll(/^Event Info:\n((?:\t.*\n)+)/gm)].map(([, lines = ""]) =>
    lines.split("\n").sort().join("\n"),
  );
}

/** Spawns a long-running client command and captures its stdout. */
function spawnClient(client: AgentKind, args: readonly string[]) {
  const child =
    client === "serf" ? spawn("serf", args) : spawn(process.execPath, [gossipdBin, ...args]);
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  child.stdout.setEncoding("utf8").on("data", (chunk: string) => {
    output += chunk;
  });
  const exited = new Promise<number | null>((resolve) => child.on("close", resolve));
  return { child, exited, text: () => output };
}
