import { expect, test } from "vitest";
import { formatMonitorEvent } from "../../../../src/cli/go-syntax.ts";
import { createMember } from "../../../support/members.ts";

test("formats a member event as serf monitor does", () => {
  const subject = createMember("a1", { ip: "127.0.0.31", port: 27901, tags: { x: "a b", d: "" } });
  const map = "map[interface {}]interface {}";
  expect(formatMonitorEvent({ kind: "member", event: "member-update", members: [subject] })).toBe(
    `Event Info:
\tEvent: "member-update"
\tMembers: []interface {}{${map}{"Addr":[]uint8{0x7f, 0x0, 0x0, 0x1f}, "DelegateCur":5, "DelegateMax":5, "DelegateMin":2, "Name":"a1", "Port":0x6cfd, "ProtocolCur":2, "ProtocolMax":5, "ProtocolMin":1, "Status":"alive", "Tags":${map}{"d":"", "x":"a b"}}}
`,
  );
});

test("sorts tags by key when one key is a prefix of another", () => {
  const subject = createMember("a1", { tags: { "c++": "17", c: "99" } });
  const text = formatMonitorEvent({ kind: "member", event: "member-join", members: [subject] });
  expect(text).toContain('{"c":"99", "c++":"17"}');
});

test("formats a user event payload in Go syntax, and an empty payload as nil", () => {
  const event = { kind: "user", ltime: 1, name: "deploy", coalesce: true } as const;
  expect(formatMonitorEvent({ ...event, payload: Buffer.from("hello") })).toBe(
    'Event Info:\n\tCoalesce: true\n\tEvent: "user"\n\tLTime: 1\n\tName: "deploy"\n\tPayload: []byte{0x68, 0x65, 0x6c, 0x6c, 0x6f}\n',
  );
  expect(formatMonitorEvent({ ...event, payload: Buffer.alloc(0) })).toContain(
    "\tPayload: <nil>\n",
  );
});

test("formats a query event with its ID, using hex for large numbers and Go escapes in strings", () => {
  const query = {
    kind: "query",
    id: 2,
    ltime: 300,
    name: 'q"\n\u0001é\u200b\u{e0001}😀',
    payload: Buffer.from("p"),
  };
  expect(formatMonitorEvent(query as Parameters<typeof formatMonitorEvent>[0])).toBe(
    'Event Info:\n\tEvent: "query"\n\tID: 2\n\tLTime: 0x12c\n\tName: "q\\"\\n\\x01é\\u200b\\U000e0001😀"\n\tPayload: []byte{0x70}\n',
  );
});
