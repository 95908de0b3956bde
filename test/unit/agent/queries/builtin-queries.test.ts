import { expect, test } from "vitest";
import { createBuiltinQueryHandler } from "../../../../src/agent/queries/builtin-queries.ts";
import type { PeerQueryHandler } from "../../../../src/agent/queries/introspection.ts";
import { OperatorError } from "../../../../src/base/errors.ts";
import type { QueryEvent } from "../../../../src/serf/events.ts";
import { decodeText, encodeText } from "../../../../src/wire/text.ts";
import { eventually } from "../../../support/harness/waiting.ts";
import { RecordedLog } from "../../../support/recorded-log.ts";

const query: QueryEvent = {
  kind: "query",
  id: 7,
  ltime: 1,
  name: "gossipd-reach",
  payload: encodeText("{}"),
  deadline: 1_000,
  from: "mallory",
};

function createHandler(peerHandler: PeerQueryHandler): {
  readonly handleQuery: (query: QueryEvent) => boolean;
  readonly log: RecordedLog;
  readonly responses: string[];
} {
  const log = new RecordedLog();
  const peerQueries = new Map([["gossipd-reach", peerHandler]]);
  const responses: string[] = [];
  const handleQuery = createBuiltinQueryHandler({
    log,
    self: "a",
    tags: { update: () => Promise.resolve() },
    respond: (_id, payload) => void responses.push(decodeText(payload)),
    peerQueries,
    isMaintenanceStored: () => false,
    lbComponent: { handleQuery: () => undefined },
  });
  return { handleQuery, log, responses };
}

test("logs an unexpected error from a peer query handler and sends no response", async () => {
  const { log, handleQuery, responses } = createHandler(() => {
    throw new RangeError("Port should be > 0");
  });
  expect(handleQuery(query)).toBe(true);
  await eventually("it is logged", () => log.lines.length > 0);
  expect(log.lines).toMatchObject([
    { level: "error", fields: { from: "mallory", reason: "Port should be > 0" } },
  ]);
  expect(responses).toEqual([]);
});

test("responds to a query with the error message when its handler throws an OperatorError", async () => {
  const { handleQuery, responses } = createHandler(() =>
    Promise.reject(new OperatorError('"node" must be a string')),
  );
  handleQuery(query);
  await eventually("it is answered", () => responses.length > 0);
  expect(responses).toEqual(['error: "node" must be a string\n']);
});
