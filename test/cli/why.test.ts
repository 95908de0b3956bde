import { describe, expect, test } from "vitest";
import { handleWhyQuery } from "../../src/agent/queries/why-answers.js";
import type { MemberStatus } from "../../src/base/member.js";
import { EventHistory } from "../../src/observe/chronicle.js";
import type { AgentEvent } from "../../src/observe/deed.js";
import type { RpcQueryParams } from "../../src/rpc/api.js";
import { Bench } from "../rpc/bench.js";
import { member } from "../rpc/scripted-api.js";
import { run } from "./run-command.js";

/**
 * A fake cluster in which each member reports its event history, only acks, or does not respond.
 */
class Group {
  readonly bench: Bench;
  readonly asked: RpcQueryParams[] = [];
  readonly #tellers = new Map<string, EventHistory>();
  readonly #recordless = new Set<string>();

  private constructor(bench: Bench) {
    this.bench = bench;
    bench.api.query = (question, sink) => {
      this.asked.push(question);
      for (const name of this.#recordless) sink({ kind: "ack", from: name });
      for (const [name, chronicle] of this.#tellers) {
        if (question.filterNodes.length > 0 && !question.filterNodes.includes(name)) continue;
        sink({ kind: "ack", from: name });
        const parts = { history: chronicle, wallClock: Date.now, self: name, responseLimit: 1_024 };
        const payload = handleWhyQuery(parts, question.payload, "asker");
        if (payload !== undefined) sink({ kind: "response", from: name, payload });
      }
      setTimeout(() => sink({ kind: "done" }), 50);
      return () => {};
    };
  }

  static async of(...names: readonly string[]): Promise<Group> {
    const group = new Group(await Bench.start());
    group.bench.api.known = names.map((name) => member(name));
    return group;
  }

  /**
   * Adds events to a member's history. The first is dated `ago` ms in the past, and the rest follow
   * at 100 ms intervals.
   */
  tell(name: string, ago: number, ...deeds: readonly AgentEvent[]): void {
    let at = Date.now() - ago;
    const chronicle = this.#tellers.get(name) ?? new EventHistory(() => at);
    this.#tellers.set(name, chronicle);
    for (const deed of deeds) {
      chronicle.record(deed);
      at += 100;
    }
  }

  acksOnly(name: string): void {
    this.#recordless.add(name);
  }

  fails(name: string, status: MemberStatus = "failed"): void {
    const { api } = this.bench;
    api.known = api.known.map((one) => (one.name === name ? { ...one, status } : one));
  }
}

const refused = (node: string): AgentEvent => ({
  kind: "probe",
  node,
  outcome: "lost",
  took: 500,
  helpers: ["b"],
  nacks: 1,
  tcp: "refused",
  unheard: false,
});

const gone = (node: string, by: string): AgentEvent => ({
  kind: "gone",
  node,
  state: "failed",
  by,
  why: "refused",
  incarnation: 3,
  confirmations: 1,
});

/** Replaces timestamps with `TIME`. */
const timeless = (text: string): string => text.replaceAll(/\d\d:\d\d:\d\d\.\d{3}/g, "TIME");

describe("why command", () => {
  test("prints the cause, the timeline and which members responded", async () => {
    const group = await Group.of("a", "b", "serf1", "mute", "web");
    group.tell("a", 9_000, refused("web"), gone("web", "a"));
    group.tell("b", 8_800, { ...gone("web", "a"), why: "told" } as AgentEvent);
    group.acksOnly("serf1");
    group.fails("web");
    const { code, stdout } = await run(group.bench, "why", "web", "--since", "1h");
    expect(timeless(stdout)).toBe(`web is failed, at 127.0.0.1:7946.

Why: The agent of web is not running; its host is there. (certain)
  since TIME, and still
  - its host refused the connections of a
  To do: On the host of web: see why the process ended (killed, out of memory, crashed), and start it.

Time line:
  TIME  a    ping of web not answered; asked b: no answer either; TCP: connection refused
  TIME  a,b  web failed: its host refuses connections (1 other agreed)

Asked for the last 1h0m0s. Answered: a and b.
Keep no records (Serf, or an older gossipd): serf1.
Did not answer: mute.
`);
    expect(code).toBe(0);
  });

  test("abbreviates long reporter names in the timeline", async () => {
    const [one = "", two = ""] = ["one", "two"].map(
      (name) => `${name}.production.example.internal`,
    );
    const group = await Group.of("web", one, two);
    group.fails("web");
    for (const name of [one, two]) group.tell(name, 1_000, gone("web", one));
    const { stdout } = await run(group.bench, "why", "web");
    expect(stdout).toMatch(/ {2}(one|two)\.production\.example\.internal,\+1 {2}web failed/);
  });

  test("prints the report with unescaped names for -format=json", async () => {
    const name = "w\u202eeb\n1";
    const group = await Group.of("a", name);
    group.tell("a", 9_000, refused(name), gone(name, "a"));
    group.fails(name);
    const { code, stdout } = await run(group.bench, "why", "-format=json", name);
    expect(JSON.parse(stdout)).toMatchObject({
      node: name,
      status: "failed",
      causes: [{ cause: "process-gone", confidence: "certain", members: [], end: null }],
      timeline: [{ who: ["a"], deed: { kind: "probe" } }, { deed: { kind: "gone", node: name } }],
      answered: [{ name: "a", whole: true }],
      recordless: [],
      silent: [],
    });
    expect(code).toBe(0);
  });

  test("escapes control characters in member names and handler errors", async () => {
    const name = "w\u202eeb\n1";
    const group = await Group.of("a", name);
    const script = "x\u001b[31m";
    const told = { event: "member-failed", nodes: [name], count: 1 };
    group.tell("a", 9_000, refused(name), gone(name, "a"), {
      ...told,
      kind: "handler",
      run: 1,
      script,
      took: 5,
      failure: "no\nway\u001b]0;",
    });
    const { stdout } = await run(group.bench, "why", name);
    expect(stdout).toContain("w\\u202eeb\\n1 is alive");
    expect(stdout).toContain("FAILED: no\\nway\\x1b]0;");
    // biome-ignore lint/suspicious/noControlCharactersInRegex: the output must not contain these characters
    expect(stdout).not.toMatch(/[\u0000-\u0009\u000b-\u001f\u202e]/);
  });

  test("requests further pages only from members that have more", async () => {
    const group = await Group.of("a", "b", "web");
    for (let number = 1; number <= 200; number += 1) {
      const by = `member-${(number * 7_919) % 1_000}`;
      const suspected = { kind: "suspected", node: "web", by, incarnation: number, unheard: false };
      group.tell("a", 60_000 - number * 10, suspected as AgentEvent);
    }
    group.tell("b", 60_000, refused("web"));
    const { stdout } = await run(group.bench, "why", "-all", "web");
    expect(group.asked.length).toBeGreaterThan(1);
    const again = group.asked.slice(1);
    expect(again.map(({ filterNodes }) => filterNodes)).toEqual(again.map(() => ["a"]));
    expect(stdout.match(/ suspects web$/gm)).toHaveLength(200);
    expect(stdout).not.toContain("Had more to tell");
  });

  test("ignores events older than -since", async () => {
    const group = await Group.of("a", "web");
    group.tell("a", 600_000, refused("web"), gone("web", "a"));
    const { stdout } = await run(group.bench, "why", "-since=5m", "web");
    expect(stdout).toContain("Nothing was the matter with it in the last 5m0s");
    expect(stdout).not.toContain("Time line");
  });

  test("exits with 2 when no member has a history or the cause is unknown", async () => {
    const group = await Group.of("serf1", "web");
    group.acksOnly("serf1");
    group.acksOnly("web");
    const nobody = await run(group.bench, "why", "web");
    expect(nobody.stdout).toContain("Nobody who keeps records answered.");
    expect(nobody.code).toBe(2);
    const cleared = { kind: "cleared", node: "web", why: "refuted", incarnation: 2, after: 9 };
    group.tell("a", 5_000, cleared as AgentEvent);
    const puzzled = await run(group.bench, "why", "web");
    expect(puzzled.stdout).toContain("fits no cause that is known");
    expect(puzzled.code).toBe(2);
  });

  test("rejects an unknown member and suggests a similar name", async () => {
    const group = await Group.of("a", "web1");
    group.tell("a", 5_000, refused("web1"));
    const { code, stdout } = await run(group.bench, "why", "web2");
    expect(stdout).toBe(
      "No member web2 is known, and nobody has records of one. Did you mean web1?\n",
    );
    expect(code).toBe(1);
  });

  test("explains a reaped member from the recorded events", async () => {
    const group = await Group.of("a");
    group.tell("a", 5_000, refused("web"), gone("web", "a"));
    const { code, stdout } = await run(group.bench, "why", "web");
    expect(stdout).toContain("web is no member that the agent knows (any more).");
    expect(stdout).toContain("its host is there");
    expect(code).toBe(0);
  });

  test("documents each exit code in its help", async () => {
    const group = await Group.of("a");
    const { stdout } = await run(group.bench, "why", "-help");
    for (const told of ["exit code is 0 if", "; 1 if NODE is unknown", "; 2 if no cause"])
      expect(stdout.replace(/\s+/g, " ")).toContain(told);
  });

  test.for([[[]], [["a", "b"]], [[""]]])(
    "rejects the arguments %j because exactly one name is required",
    async ([names]) => {
      const group = await Group.of("a");
      const { code, stdout } = await run(group.bench, "why", ...(names ?? []));
      expect(stdout).toContain("One name of a member must be given");
      expect(code).toBe(1);
    },
  );
});
