import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  type MemberDigestEntry,
  MemberListDigest,
  memberListBucketCount,
} from "../../../../src/observe/view/view-digest.ts";
import {
  encodeMemberListRequest,
  findMemberListDifferences,
  handleMemberListRequest,
  parseBucketDigestsResponse,
  parseMemberListDigestResponse,
  parseMemberListPageResponse,
} from "../../../../src/observe/view/view-query.ts";
import { anyCharacter, mutatedJson } from "../../../support/arbitraries.ts";

function entry(name: string, overrides: Partial<MemberDigestEntry> = {}): MemberDigestEntry {
  return {
    name,
    address: "10.0.0.1:7946",
    status: "alive",
    tags: new Map([["role", "web"]]),
    ...overrides,
  };
}

const threeMembers = [entry("a"), entry("b"), entry("c", { status: "failed" })];

test("the member list digest does not depend on the order of members or tags", () => {
  const tags = (...pairs: [string, string][]) => [entry("a", { tags: new Map(pairs) })];
  const view = new MemberListDigest(tags(["x", "1"], ["y", "2"]));
  expect(view.digest).toBe(new MemberListDigest(tags(["y", "2"], ["x", "1"])).digest);
  expect(new MemberListDigest(threeMembers).digest).toBe(
    new MemberListDigest(threeMembers.toReversed()).digest,
  );
});

test.for([
  ["a name", [entry("A"), ...threeMembers.slice(1)]],
  ["an address", [entry("a", { address: "10.0.0.1:7947" }), ...threeMembers.slice(1)]],
  ["a status", [entry("a", { status: "leaving" }), ...threeMembers.slice(1)]],
  ["a tag", [entry("a", { tags: new Map([["role", "db"]]) }), ...threeMembers.slice(1)]],
  ["a missing tag", [entry("a", { tags: new Map() }), ...threeMembers.slice(1)]],
  [
    "the boundary between a tag key and its value",
    [entry("a", { tags: new Map([["rolew", "eb"]]) }), ...threeMembers.slice(1)],
  ],
  ["a missing member", threeMembers.slice(1)],
] as const)("the member list digest changes with a difference in %s", ([_, changed]) => {
  expect(new MemberListDigest(changed).digest).not.toBe(new MemberListDigest(threeMembers).digest);
  expect(new MemberListDigest(changed).present).not.toBe(
    new MemberListDigest(threeMembers).present,
  );
});

test("includes a failed member in the full member list digest but not in the digest of active members", () => {
  const without = new MemberListDigest(threeMembers.slice(0, 2));
  expect(without.digest).not.toBe(new MemberListDigest(threeMembers).digest);
  expect(without.present).toBe(new MemberListDigest(threeMembers).present);
});

test("a member with invalid UTF-8 in its name and tags has the same digest whether read from gossip or RPC", () => {
  const fromGossip = new MemberListDigest([
    entry("x\udcff\udcfe", { tags: new Map([["k", "\udc80"]]) }),
  ]);
  const fromRpc = new MemberListDigest([
    entry("x\ufffd", { tags: new Map([["k", "\ufffd\ufffd"]]) }),
  ]);
  expect(fromGossip.digest).toBe(fromRpc.digest);
});

test("the digest of a fixed member list is stable across releases", () => {
  const tags = new Map([
    ["role", "web"],
    ["port", "80"],
  ]);
  const gone = { address: "[fd00::1]:7946", status: "failed", tags: new Map() };
  const view = new MemberListDigest([entry("web1", { tags }), entry("n\u00e4me\ufffd", gone)]);
  const digests = { digest: "93c797d49c584f0a", present: "7f0776db60c6f6d5" };
  expect(view).toMatchObject(digests);
});

test("ignores a digest response with a newer version", () => {
  const response =
    handleMemberListRequest(
      encodeMemberListRequest({ ask: "digest" }),
      new MemberListDigest(threeMembers),
      900,
    ) ?? "";
  expect(parseMemberListDigestResponse(response)).toBeDefined();
  expect(parseMemberListDigestResponse(response.replace("{", '{"v":2,'))).toBeUndefined();
});

const entries = fc.uniqueArray(
  fc.record({
    name: fc.string({ unit: "grapheme", maxLength: 128 }),
    address: fc.constantFrom("10.0.0.1:7946", "[fd00::1]:7946"),
    status: fc.constantFrom("alive", "leaving", "left", "failed"),
    tags: fc
      .uniqueArray(
        fc.tuple(fc.string({ maxLength: 10 }), fc.string({ unit: anyCharacter, maxLength: 400 })),
        { selector: ([key]) => key, maxLength: 3 },
      )
      .map((pairs) => new Map(pairs)),
  }),
  { selector: ({ name }) => name.replace(/[\p{Cs}\ufffd]+/gu, "\ufffd"), maxLength: 60 },
);

/** Pages through the given buckets of a view, as the CLI does. */
function fetchAllPages(view: MemberListDigest, buckets: readonly number[], maxBytes: number) {
  const listed = [];
  let after: string | undefined;
  for (let page = 0; page < 200; page += 1) {
    const text = handleMemberListRequest(
      encodeMemberListRequest({ ask: "list", buckets, after }),
      view,
      maxBytes,
    );
    const response = parseMemberListPageResponse(text ?? "");
    if (response === undefined) throw new Error(`no answer: ${text}`);
    listed.push(...response.entries);
    if (!response.more) return listed;
    after = response.entries.at(-1)?.name;
  }
  throw new Error("it never ends");
}

describe("member list query", () => {
  const allBuckets = Array.from({ length: memberListBucketCount }, (_, index) => index);

  test("pagination returns every member exactly once", async () => {
    await fc.assert(
      fc.property(entries, (members) => {
        const view = new MemberListDigest(members);
        const listed = fetchAllPages(view, allBuckets, 850);
        expect(listed.map(({ name }) => name)).toEqual(
          view.entriesIn(allBuckets).map(({ name }) => name),
        );
        expect(findMemberListDifferences(view.entriesIn(allBuckets), listed)).toEqual([]);
      }),
      { numRuns: 50 },
    );
  });

  test("a page stays within the size limit unless a single entry exceeds it", async () => {
    await fc.assert(
      fc.property(entries, fc.string({ maxLength: 5 }), (members, after) => {
        const request = encodeMemberListRequest({ ask: "list", buckets: allBuckets, after });
        const text = handleMemberListRequest(request, new MemberListDigest(members), 850) ?? "";
        const isSingleEntry = parseMemberListPageResponse(text)?.entries.length === 1;
        expect(Buffer.byteLength(text) <= 850 || isSingleEntry).toBe(true);
      }),
      { numRuns: 50 },
    );
  });

  test("changing one tag among 1,000 members changes the hash of exactly one digest bucket", () => {
    const many = Array.from({ length: 1_000 }, (_, index) => entry(`web-${index}`));
    const view = new MemberListDigest(many);
    const changedView = new MemberListDigest([
      ...many.slice(1),
      entry("web-0", { tags: new Map() }),
    ]);
    const buckets = parseBucketDigestsResponse(
      handleMemberListRequest(encodeMemberListRequest({ ask: "buckets" }), changedView, 850) ?? "",
    );
    expect(buckets).toEqual(changedView.buckets);
    const differing = allBuckets.filter(
      (index) => changedView.buckets[index] !== view.buckets[index],
    );
    expect(differing).toHaveLength(1);
    expect(
      findMemberListDifferences(
        view.entriesIn(differing),
        fetchAllPages(changedView, differing, 850),
      ),
    ).toEqual([{ member: "web-0", what: "tags", here: "role=web", there: "", remembered: false }]);
  });

  test("handles malformed member list requests and responses without throwing", async () => {
    const view = new MemberListDigest(threeMembers);
    const requests = [
      { ask: "digest" },
      { ask: "buckets" },
      { ask: "list", buckets: allBuckets },
    ] as const;
    const texts = requests.map((request) => encodeMemberListRequest(request));
    const responses = texts.map((text) => handleMemberListRequest(text, view, 850) ?? "");
    const nearlyValid = mutatedJson(...[...texts, ...responses].map((text) => JSON.parse(text)));
    const junk = fc.oneof(
      fc.string(),
      fc.json(),
      nearlyValid.map((value) => JSON.stringify(value)),
    );
    const parsers = [
      (text: string) => handleMemberListRequest(text, view, 850),
      parseMemberListDigestResponse,
      parseBucketDigestsResponse,
      parseMemberListPageResponse,
    ];
    const accepting = new Set<unknown>();
    await fc.assert(
      fc.property(junk, (text) => {
        for (const parse of parsers) if (parse(text) !== undefined) accepting.add(parse);
      }),
      { numRuns: 600 },
    );
    expect(accepting.size).toBe(parsers.length);
    expect(handleMemberListRequest('{"ask":"everything"}', view, 850)).toBeUndefined();
    expect(
      parseMemberListPageResponse('{"entries":[1,["a"],["a","b","c","d",7]],"more":0}')?.entries,
    ).toEqual([{ name: "a", address: "b", status: "c", tagsDigest: "d", tags: undefined }]);
  });
});

describe("findMemberListDifferences", () => {
  const listed = (member: MemberDigestEntry) =>
    fetchAllPages(new MemberListDigest([member]), [...Array(64).keys()], 850);

  test.for<[MemberDigestEntry, MemberDigestEntry, object]>([
    [
      entry("a"),
      entry("a", { status: "failed" }),
      { what: "status", here: "alive", there: "failed" },
    ],
    [
      entry("a"),
      entry("a", { address: "10.0.0.2:7946" }),
      { what: "address", here: "10.0.0.1:7946", there: "10.0.0.2:7946" },
    ],
    [
      entry("a", {
        tags: new Map([
          ["role", "web"],
          ["zone", "1"],
        ]),
      }),
      entry("a", {
        tags: new Map([
          ["role", "db"],
          ["zone", "1"],
        ]),
      }),
      { what: "tags", here: "role=web", there: "role=db" },
    ],
  ])(
    "reports a member whose status, address or tags differ between two member lists (case %#)",
    ([local, remote, difference]) => {
      expect(findMemberListDifferences([local], listed(remote))).toEqual([
        { member: "a", remembered: false, ...difference },
      ]);
    },
  );

  test("reports a member known to one side only, and marks it as a tombstone if it has left", () => {
    expect(findMemberListDifferences([], listed(entry("a")))).toEqual([
      { member: "a", what: "status", here: null, there: "alive", remembered: false },
    ]);
    expect(findMemberListDifferences([entry("a", { status: "left" })], [])).toEqual([
      { member: "a", what: "status", here: "left", there: null, remembered: true },
    ]);
  });

  test("reports a tag difference without values when the tags do not fit in the response", () => {
    const long = entry("a", { tags: new Map([["k", "v".repeat(900)]]) });
    expect(findMemberListDifferences([entry("a")], listed(long))).toEqual([
      { member: "a", what: "tags", here: null, there: null, remembered: false },
    ]);
  });
});
