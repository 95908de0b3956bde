import { expect, test } from "vitest";
import {
  createServerFailure,
  getNextServerState,
  type ServerState,
  serverTransitions,
} from "../../../../src/rotation/policy/server-state.ts";
import { readDocPage } from "../../../support/docs/doc-pages.ts";

const arrowPattern = /^ *(\w+) --> (\w+): (\w+)$/gm;

/** Returns the arrows of the diagram, with each arrow from a group repeated for its states. */
function readDocumentedTransitions(): readonly string[] {
  const page = readDocPage("docs/balancer-internals.md");
  const diagram = /## Server states\n.*?```mermaid\n(.*?)```/s.exec(page)?.[1] ?? "";
  const groups = new Map(
    Array.from(diagram.matchAll(/state (\w+) \{([^}]*)\}/g), ([, group, body = ""]) => [
      group,
      new Set(body.replace(/: \w+/g, "").match(/\w+/g)),
    ]),
  );
  return [...diagram.matchAll(arrowPattern)].flatMap(([, from, to, event]) =>
    Array.from(groups.get(from) ?? [from], (state) => `${state} --> ${to}: ${event}`),
  );
}

test("the diagram in the manual shows exactly the transitions of the table", () => {
  const table = Object.entries(serverTransitions).flatMap(([from, transitions]) =>
    Object.entries(transitions).map(([event, to]) => `${from} --> ${to}: ${event}`),
  );
  expect(readDocumentedTransitions().toSorted()).toEqual(table.toSorted());
});

test("remembers a failed health check when a suspect member fails, and clears it on recovery", () => {
  const failed = getNextServerState({ name: "suspended", checkFailed: true }, "fail", 5);
  expect(failed).toMatchObject({ name: "failed", failure: { at: 5, checkFailed: true } });
  const released = getNextServerState(failed, "release", 7);
  expect(released).toMatchObject({ name: "released", failure: { at: 5 }, releasedAt: 7 });
  expect(getNextServerState(released, "recover", 9)).toEqual({
    name: "pending",
    checkFailed: false,
  });
});

test.for(["dispute", "hold", "release", "restore"] as const)(
  "keeps a dead server out of rotation on the event %s",
  (event) => {
    const dead: ServerState = {
      name: "dead",
      failure: createServerFailure("failed", 1),
      releasedAt: 2,
    };
    expect(getNextServerState(dead, event, 3)).toBe(dead);
  },
);
