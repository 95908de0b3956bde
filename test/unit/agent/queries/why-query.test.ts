import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  handleMemberHistoryQuery,
  type MemberHistoryQueryDeps,
} from "../../../../src/agent/queries/why-query.ts";
import type { AgentEvent } from "../../../../src/observe/agent-event.ts";
import { EventHistory } from "../../../../src/observe/event-history.ts";
import { maxMemberReportPages } from "../../../../src/observe/why/member-report.ts";
import {
  parseWhyResponse,
  whyCompressionDictionary,
} from "../../../../src/observe/why/response.ts";
import type { WhyReportItem } from "../../../../src/observe/why/select-report-items.ts";
import { compressJson, decompressJson } from "../../../../src/rpc/compressed-json.ts";
import { encodeText } from "../../../../src/wire/text.ts";
import { mutatedJson } from "../../../support/arbitraries.ts";

const dictionary = encodeText(whyCompressionDictionary);

/** An agent with its own clock that answers why-queries about `web`. */
class FakeResponder {
  now = 1_000_000;
  readonly chronicle = new EventHistory(() => this.now);
  readonly #deps: MemberHistoryQueryDeps;

  constructor(responseLimit = 1_024) {
    const { chronicle } = this;
    this.#deps = { history: chronicle, wallClock: () => this.now, self: "a", responseLimit };
  }

  record(...events: readonly AgentEvent[]): void {
    for (const event of events) {
      this.now += 10;
      this.chronicle.record(event);
    }
  }

  query(
    page = 0,
    within = 3_600_000,
  ): { bytes: number; more: boolean; items: readonly WhyReportItem[] } {
    const request = encodeText(JSON.stringify({ node: "web", within, page }));
    const bytes = handleMemberHistoryQuery(this.#deps, request, "asker");
    const response =
      bytes === undefined
        ? undefined
        : parseWhyResponse(decompressJson(bytes, dictionary), "web", this.now + 500_000);
    return {
      bytes: bytes?.length ?? 0,
      more: response?.more ?? false,
      items: response?.items ?? [],
    };
  }

  /** Fetches all pages and returns their items in order. */
  queryAllPages(): { pages: number; items: WhyReportItem[] } {
    const items: WhyReportItem[] = [];
    for (let page = 0; ; page += 1) {
      const response = this.query(page);
      items.push(...response.items);
      if (!response.more || page >= maxMemberReportPages) return { pages: page + 1, items };
    }
  }

  handleRaw(payload: Uint8Array): Uint8Array | undefined {
    return handleMemberHistoryQuery(this.#deps, payload, "asker");
  }
}

const extractEvents = (items: readonly WhyReportItem[]): AgentEvent[] =>
  items.flatMap((item) => (item.kind === "fact" ? [item.fact.deed] : []));

const probe = (node: string, outcome: "lost" | "tcp" | "helped"): AgentEvent => ({
  kind: "probe",
  node,
  outcome,
  took: 1_000,
  helpers: ["b", "c"],
  nacks: 2,
  tcp: "unreachable",
  unheard: false,
});

const lost = (node: string): AgentEvent => probe(node, "lost");

const suspected = (node: string, by: string, incarnation = 1): AgentEvent => ({
  kind: "suspected",
  node,
  by,
  incarnation,
  unheard: false,
});

const gone = (node: string, by: string, incarnation = 1): AgentEvent => ({
  kind: "gone",
  node,
  state: "failed",
  by,
  why: "timeout",
  incarnation,
  confirmations: 1,
});

describe("gossipd-why responses", () => {
  test("converts event times to the requester's clock", () => {
    const responder = new FakeResponder();
    responder.record(suspected("web", "a"));
    responder.now += 2_000;
    const [item] = responder.query().items;
    expect(item).toMatchObject({ kind: "fact", fact: { deed: suspected("web", "a") } });
    expect(item?.kind === "fact" && item.fact.at).toBe(responder.now + 500_000 - 2_000);
  });

  test("includes events about the queried member and the responder, and summarizes failed probes of other members", () => {
    const responder = new FakeResponder();
    const stalled: AgentEvent = { kind: "stalled", node: "a", how: "busy", took: 900 };
    responder.record(lost("db"), gone("db", "a"), stalled, lost("web"), suspected("web", "a"));
    const { items } = responder.query();
    expect(extractEvents(items).map(({ kind }) => kind)).toEqual(["suspected", "probe", "stalled"]);
    expect(items.filter(({ kind }) => kind === "loss")).toMatchObject([
      { loss: { node: "db", outcome: "lost", wasIsolated: false } },
    ]);
  });

  test.for([
    { later: 40_000, how: "lost", what: "keeps it as lost if an indirect ack follows soon after" },
    { later: 70_000, how: "helped", what: "supersedes it if an indirect ack follows much later" },
  ])("summarizes a failed probe of an unrelated member and $what", ({ how, later }) => {
    const responder = new FakeResponder();
    responder.record(lost("db"));
    responder.now += later;
    responder.record(probe("db", "helped"), suspected("web", "a"));
    expect(responder.query().items.filter(({ kind }) => kind === "loss")).toMatchObject([
      { loss: { node: "db", outcome: how } },
    ]);
  });

  test("orders items by significance and then newest first", () => {
    const responder = new FakeResponder();
    responder.record(
      suspected("web", "b"),
      { kind: "told", event: "member-failed", nodes: ["web"], count: 1 },
      { kind: "health", node: "a", score: 1 },
      gone("web", "b"),
    );
    const kinds = extractEvents(responder.query().items).map(({ kind }) => kind);
    expect(kinds).toEqual(["gone", "suspected", "told", "health"]);
  });

  test("paginates events so that each response fits the size limit and no event is repeated", () => {
    const responder = new FakeResponder();
    const count = 150;
    for (let i = 1; i <= count; i += 1) {
      responder.record(suspected("web", `member-${(i * 7_919) % 1_000}`, i));
    }
    const { items, pages } = responder.queryAllPages();
    const incarnations = extractEvents(items).map(
      (event) => "incarnation" in event && event.incarnation,
    );
    expect(incarnations).toEqual(Array.from({ length: count }, (_, index) => count - index));
    expect(pages).toBeGreaterThan(1);
    expect(pages).toBeLessThanOrEqual(4);
    for (let page = 0; page < pages; page += 1) {
      expect(responder.query(page).bytes).toBeLessThanOrEqual(1_024 - 160);
    }
  });

  test("collapses 100 identical consecutive events into one item", () => {
    const responder = new FakeResponder();
    for (let i = 0; i < 100; i += 1) responder.record(probe("web", "tcp"));
    expect(responder.query().items).toMatchObject([{ fact: { times: 100 } }]);
  });

  test("omits handler arguments, tag changes and the names of other members", () => {
    const responder = new FakeResponder();
    const nodes = ["db", "web"];
    const event = "member-failed";
    responder.record(
      { kind: "told", event, nodes, count: 2, changes: ["", "token=s3cret removed"] },
      {
        kind: "handler",
        run: 1,
        script: "/opt/notify --token s3cret",
        event,
        nodes,
        count: 2,
        took: 9,
      },
    );
    const events = extractEvents(responder.query().items);
    expect(events).toMatchObject([
      { kind: "told", nodes: ["web"], count: 2 },
      { kind: "handler", script: "notify" },
    ]);
    expect(JSON.stringify(events)).not.toContain("s3cret");
  });

  test.each([
    ["TOKEN=s3cret /opt/notify", "notify"],
    ['A=1 TOKEN=\'s3 cret\' B="s3 \\" cret" ./notify --now', "notify"],
    ["notify TOKEN=s3cret", "notify"],
    ["TOKEN=$(vault read s3cret token) notify", "sh"],
  ])("reports only the program name of the handler %s", (script, program) => {
    const responder = new FakeResponder();
    const details = { event: "member-failed", nodes: ["web"], count: 1, took: 9 } as const;
    responder.record({ kind: "handler", run: 1, script, ...details });
    expect(extractEvents(responder.query().items)).toMatchObject([
      { kind: "handler", script: program },
    ]);
  });

  test("sends no response if even an empty one exceeds the size limit", () => {
    expect(new FakeResponder(170).query().bytes).toBe(0);
  });

  test("sends no response to a malformed request", async () => {
    const responder = new FakeResponder();
    responder.record(lost("web"));
    for (const text of ["", "{", "[]", '{"node":7}', '{"node":"web","within":-1,"page":0}']) {
      expect(responder.handleRaw(encodeText(text)), text).toBeUndefined();
    }
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (junk) => {
        expect(responder.handleRaw(junk)).toBeUndefined();
      }),
    );
  });

  test("answers a request with arbitrary fields within the size limit, or not at all", async () => {
    const responder = new FakeResponder();
    responder.record(lost("web"));
    const requests = [0, 1].map((page) => ({ node: "web", within: 60_000, page }));
    let answered = 0;
    await fc.assert(
      fc.property(mutatedJson(...requests), (request) => {
        const response = responder.handleRaw(encodeText(JSON.stringify(request)));
        if (response === undefined) return;
        answered += 1;
        expect(response.length).toBeLessThan(1_024);
        expect(parseWhyResponse(decompressJson(response, dictionary), "web", 0)).toBeDefined();
      }),
    );
    expect(answered).toBeGreaterThan(10);
  });
});

describe("parsing untrusted gossipd-why responses", () => {
  test("drops items whose time is out of range", () => {
    const ages = [Number.MAX_SAFE_INTEGER, 8.64e15, 1e12];
    const items = ages.flatMap((age) => [
      ["started", 1, age, { node: "web", address: "x" }],
      ["stalled", 2, 5, { node: "web", how: "paused", took: age }],
    ]);
    expect(parseWhyResponse({ v: 1, reach: 1, items }, "web", Date.now())).toEqual({
      reach: 1,
      more: false,
      items: [],
    });
    const reach = Number.MAX_SAFE_INTEGER;
    expect(parseWhyResponse({ v: 1, reach, items: [] }, "web", Date.now())).toBeUndefined();
  });

  test("keeps the compression dictionary stable across releases", () => {
    const digest = createHash("sha256").update(whyCompressionDictionary).digest("hex");
    expect(digest).toBe("77b5d9ba5e58ddb53edd97dce015bf1b116c781540f3e273cd834c655d2aa71a");
  });

  test("rejects a response whose first byte identifies a different compression dictionary", () => {
    const packed = compressJson('{"v":1,"more":true,"reach":1,"items":[]}', dictionary);
    expect(parseWhyResponse(decompressJson(packed, dictionary), "web", 0)).toBeDefined();
    for (let i = 0; i < 32; i += 1) {
      const marked = Buffer.concat([Buffer.of((i << 3) | 0b110), packed]);
      expect(decompressJson(marked, dictionary)).toBeUndefined();
    }
  });

  test("does not throw when parsing an arbitrary response", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), (junk) => {
        expect(parseWhyResponse(decompressJson(junk, dictionary), "web", 0)).toBeUndefined();
      }),
    );
    const items = [
      ["suspected", 1, 5, { by: "b", incarnation: 1, unheard: false }, 2, 3],
      ["-", "b", 5, "lost", 1],
      ["+", 5, 0.25],
    ];
    const kinds = new Set<string>();
    await fc.assert(
      fc.property(fc.oneof(fc.jsonValue(), mutatedJson({ v: 1, reach: 1, items })), (value) => {
        for (const { kind } of parseWhyResponse(value, "web", 0)?.items ?? []) kinds.add(kind);
      }),
      { numRuns: 300 },
    );
    expect(kinds).toEqual(new Set(["fact", "loss", "rtt"]));
  });

  test("drops malformed items from a response and keeps the rest", () => {
    const items = [
      ["suspected", 1, 5, { by: "b", incarnation: 1, unheard: false }],
      ["suspected", 2, 5, { by: 7, incarnation: 1, unheard: false }],
      ["suspected", 3, -5, { by: "b", incarnation: 1, unheard: false }],
      ["invented", 4, 5, {}],
      ["told", 5, 5, { event: "member-join", nodes: Array(99).fill("x"), count: 99 }],
      ["__proto__", 6, 5, {}],
      ["-", "x".repeat(500), 5, "lost"],
    ];
    const response = parseWhyResponse({ v: 1, reach: 1, items }, "web", 100);
    expect(response?.items).toHaveLength(1);
    expect(response?.items).toMatchObject([{ fact: { at: 95, deed: suspected("web", "b") } }]);
  });
});
