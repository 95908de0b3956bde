import packet from "dns-packet";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  db1,
  decodeResponse,
  member,
  respondTo,
  web1,
  web2,
} from "../../support/dns/query-helpers.ts";
import { sampleSize } from "../../support/seeds.ts";

/** Encodes a question. Each character of a label stands for one byte. */
function encodeQuestion(labels: readonly string[], type = 1, questionClass = 1): Buffer {
  const name = labels.map((label) => String.fromCharCode(label.length) + label).join("");
  const fields = [0, type >> 8, type & 255, questionClass >> 8, questionClass & 255];
  return Buffer.concat([Buffer.from(name, "latin1"), Buffer.from(fields)]);
}

function encodeOpt(dnssecOk = false): Buffer {
  return Buffer.from([0, 0, 41, 4, 208, 0, 0, dnssecOk ? 0x80 : 0, 0, 0, 0]);
}

function encodeMessage(question: Buffer, additionals: readonly Buffer[] = [], opcode = 0): Buffer {
  const header = [0x12, 0x67, opcode << 3, 0, 0, 1, 0, 0, 0, 0, 0, additionals.length];
  return Buffer.concat([Buffer.from(header), question, ...additionals]);
}

function decodeReply(query: Buffer) {
  const bytes = respondTo(query)?.bytes as Buffer;
  const { additionals = [] } = packet.decode(bytes);
  return { ...decodeResponse(bytes), opts: additionals.filter(({ type }) => type === "OPT") };
}

const webQuestion = encodeQuestion(["web", "gossipd"]);

test.for([true, false])("copies the DO bit (%s)", (dnssecOk) => {
  const { opts } = decodeReply(encodeMessage(webQuestion, [encodeOpt(dnssecOk)]));
  expect(opts).toMatchObject([{ flag_do: dnssecOk }]);
});

test.for([
  { title: "two OPT records", additionals: [encodeOpt(), encodeOpt()] },
  { title: "a named OPT record", additionals: [Buffer.from([1, 97, ...encodeOpt()])] },
])("answers $title with FORMERR, the question and one OPT record", ({ additionals }) => {
  const reply = decodeReply(encodeMessage(webQuestion, additionals));
  expect(reply).toMatchObject({ rcode: "FORMERR", question: "web.gossipd", opts: [{}] });
});

test("includes the question and an OPT record in NOTIMP", () => {
  const reply = decodeReply(encodeMessage(webQuestion, [encodeOpt()], 5));
  expect(reply).toMatchObject({ rcode: "NOTIMP", question: "web.gossipd", opts: [{}] });
});

test.for([
  { labels: ["m\xfcller", "node", "gossipd"], rcode: "NXDOMAIN" },
  { labels: ["web.gossipd"], rcode: "REFUSED" },
  { labels: ["web1.node", "gossipd"], rcode: "NXDOMAIN" },
  { labels: [...Array(3).fill("a".repeat(63)), "a".repeat(53), "gossipd"], rcode: "NXDOMAIN" },
  { labels: [...Array(3).fill("a".repeat(63)), "a".repeat(54), "gossipd"], rcode: "FORMERR" },
])("answers the labels $labels with $rcode", ({ labels, rcode }) => {
  expect(decodeReply(encodeMessage(encodeQuestion(labels))).rcode).toBe(rcode);
});

test("resolves a member whose name is not valid UTF-8 by its bytes", () => {
  const members = [member("m\udcfcller", 1, {}), member("m\udcf6ller", 2, {})];
  const query = encodeMessage(encodeQuestion(["M\xf6ller", "node", "gossipd"]));
  expect(decodeResponse(respondTo(query, { members })?.bytes as Buffer).answers).toEqual([
    "10.0.0.2",
  ]);
});

const anyByte = fc.integer({ min: 0, max: 255 });
const anyLabel = fc.oneof(
  fc.constantFrom("web", "WEB1", "node", "service", "_web", "_tcp", "one", "dc1", "a.b", "\\046"),
  fc.array(anyByte, { minLength: 1, maxLength: 50 }).map((bytes) => String.fromCharCode(...bytes)),
);
const anyQuestion = fc
  .tuple(
    fc.array(anyLabel, { maxLength: 4 }),
    fc.constantFrom(["gossipd"], ["GoSSipd"], "1.0.0.10.in-addr.arpa".split("."), []),
    fc.constantFrom(1, 2, 6, 12, 16, 28, 33, 41, 252, 255),
    fc.constantFrom(1, 1, 1, 3, 0x8001),
  )
  .map(([labels, zone, type, questionClass]) =>
    encodeQuestion([...labels, ...zone], type, questionClass),
  );
const anyQuery = fc
  .tuple(
    anyQuestion,
    fc.array(fc.boolean().map(encodeOpt), { maxLength: 2 }),
    fc.constantFrom(0, 0, 0, 0, 2, 5),
  )
  .map((parts) => encodeMessage(...parts));
const mutatedQuery = fc
  .tuple(anyQuery, fc.array(fc.tuple(fc.nat(), anyByte), { maxLength: 4 }), fc.nat(3))
  .map(([query, changes, cut]) => {
    const bytes = Buffer.from(query);
    for (const [position, byte] of changes) bytes[position % bytes.length] = byte;
    return bytes.subarray(0, bytes.length - cut);
  });
const arbitraryBytes = fc.uint8Array({ maxLength: 600 }).map((bytes) => Buffer.from(bytes));

/** Returns the question of a query that has exactly one, if it is well-formed. */
function extractQuestion(query: Buffer): Buffer | undefined {
  let end = 12;
  for (let length = query[end]; length !== 0; length = query[end]) {
    if (length === undefined || length > 63) return undefined;
    end += 1 + length;
  }
  const isValid = query.readUInt16BE(4) === 1 && end - 12 < 255 && end + 5 <= query.length;
  return isValid ? query.subarray(12, end + 5) : undefined;
}

const members = [
  ...[web1, web2, db1],
  ...Array.from({ length: 40 }, (_, n) => member(`w${n}`, 10 + n, { role: "web", port: "80" })),
];

test.for([
  ["well-formed queries", anyQuery],
  ["mutated queries", mutatedQuery],
  ["arbitrary bytes", arbitraryBytes],
] as const)("replies to %s parse with dns-packet and echo the question", async ([, queries]) => {
  const property = fc.property(queries, (query) => {
    const reply = respondTo(query, { members })?.bytes;
    expect(reply === undefined).toBe(query.length < 12 || (query[2] as number) >= 0x80);
    if (reply === undefined) return;
    const {
      additionals = [],
      answers = [],
      authorities = [],
      id,
      questions,
    } = packet.decode(reply);
    expect(packet.decode.bytes).toBe(reply.length);
    expect(id).toBe(query.readUInt16BE(0));
    const hasOpt = additionals.some(({ type }) => type === "OPT");
    expect(reply.length).toBeLessThanOrEqual(hasOpt ? 1_232 : 512);
    const question = extractQuestion(query) ?? Buffer.alloc(0);
    expect(questions).toHaveLength(Math.min(1, question.length));
    expect(reply.toString("hex", 12, 12 + question.length)).toBe(question.toString("hex"));
    // A wrong compression pointer can still parse, but it yields a different name.
    const name = questions?.[0]?.name.toLowerCase();
    for (const record of answers) expect(record.name.toLowerCase()).toBe(name);
    for (const record of authorities)
      expect(["gossipd", name]).toContain(record.name.toLowerCase());
  });
  await fc.assert(property, { numRuns: sampleSize(2_000) });
});
