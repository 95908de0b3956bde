import { expect, test } from "vitest";
import {
  type RunRecord,
  rebuildEventForRerun,
} from "../../../../src/handlers/journal/run-record.ts";
import { memberEvent, userEvent } from "../../../support/handlers/handler-events.ts";
import { createMember } from "../../../support/members.ts";

const [alive, failed] = [createMember("a"), createMember("a", { status: "failed" })];
const message = userEvent("deploy");
const refusal = (text: string) => ({ refusal: expect.stringContaining(text) });

test.for([
  {
    title: "a join of an alive member",
    record: { event: "member-join" },
    members: [alive, createMember("b")],
    expected: memberEvent("member-join", alive),
  },
  {
    title: "an update of a failed member",
    record: { event: "member-update" },
    members: [failed],
    expected: refusal("still alive"),
  },
  {
    title: "a failure of a reaped member",
    record: { event: "member-failed", lost: [failed] },
    members: [],
    expected: memberEvent("member-failed", failed),
  },
  {
    title: "a leave of a member that has rejoined",
    record: { event: "member-leave", lost: [failed] },
    members: [alive],
    expected: refusal("rejoined"),
  },
  { title: "a query", record: { event: "query:load" }, members: [], expected: refusal("queries") },
  {
    title: "a user event",
    record: { event: "user:deploy", message },
    members: [],
    expected: message,
  },
  {
    title: "a user event without its payload",
    record: { event: "user:deploy" },
    members: [],
    expected: refusal("payload"),
  },
])("rebuilds or refuses $title", ({ expected, members, record }) => {
  const run = { names: ["a", "unknown"], lost: [], ...record } as unknown as RunRecord;
  expect(rebuildEventForRerun(run, members)).toEqual(expected);
});
