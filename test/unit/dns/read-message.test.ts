import { expect, test } from "vitest";
import { readDnsMessage } from "../../../src/dns/read-message.ts";

/** Builds a message whose header declares `answerCount` answers, followed by `rest`. */
function buildMessage(
  answerCount: number,
  ...rest: readonly (string | readonly number[])[]
): Buffer {
  const header = Buffer.from([
    0,
    1,
    0x84,
    0,
    0,
    0,
    answerCount >> 8,
    answerCount & 255,
    0,
    0,
    0,
    0,
  ]);
  return Buffer.concat([header, ...rest.map((part) => Buffer.from(part as string, "latin1"))]);
}

const txt = [0, 16, 0, 1, 0, 0, 0, 120];

test.for([
  {
    title: "a TXT string that overruns its record and a record count of 65,535",
    bytes: buildMessage(65_535, "\x01a\0", txt, [0, 2], "\xffx", "\0".repeat(60)),
  },
  {
    title: "fewer records than its header declares",
    bytes: buildMessage(2, "\0", txt, [0, 2], "\x01x"),
  },
  { title: "a compression pointer to itself", bytes: buildMessage(1, [0xc0, 12], txt, [0, 0]) },
  {
    title: "a compression pointer into the header",
    bytes: buildMessage(1, [0xc0, 2], txt, [0, 0]),
  },
  {
    title: "a forward compression pointer",
    bytes: buildMessage(1, [0xc0, 24], txt, [0, 2], "\x01x\0"),
  },
  {
    title: "an overlong name",
    bytes: buildMessage(1, "\x01a".repeat(200), "\0", txt, [0, 0]),
  },
  {
    title: "a three-byte A record",
    bytes: buildMessage(1, "\0", [0, 1], txt.slice(2), [0, 3, 1, 2, 3]),
  },
])("rejects a message with $title", ({ bytes }) => {
  expect(readDnsMessage(bytes)).toBeUndefined();
});

test("parses compressed and escaped names in an mDNS service response", () => {
  const bytes = buildMessage(
    3,
    "\x04_ipp\x04_tcp\x05local\0",
    [0, 12, 0x80, 1, 0, 0, 0, 120, 0, 8],
    "\x05A.b\\c\xc0\x0c",
    [0xc0, 39, 0, 33, 0, 1, 0, 0, 0, 120, 0, 12, 0, 0, 0, 1, 2, 119],
    "\x03box\xc0\x16",
    [0xc0, 12, 0, 99, 0, 1, 0, 0, 0, 120, 0, 1, 7],
  );
  const service = "_ipp._tcp.local";
  const name = `A\\046b\\092c.${service}`;
  expect(readDnsMessage(bytes)?.records).toEqual([
    { name: service, ttl: 120, type: "PTR", data: name },
    {
      name,
      ttl: 120,
      type: "SRV",
      data: { priority: 0, weight: 1, port: 631, target: "box.local" },
    },
  ]);
});
