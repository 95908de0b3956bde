import { expect, test } from "vitest";
import { parseFirstShellCommand } from "../../../../../src/base/text/shell-words.ts";
import { matchesSelector, parseSelector } from "../../../../../src/rotation/model/selector.ts";
import { memberEvent } from "../../../../support/handlers/handler-events.ts";
import { VirtualHub } from "../../../../support/handlers/virtual-hub.ts";
import { createMember } from "../../../../support/members.ts";

const web = { role: "web", port: "80" };

function join(name: string, tags: Record<string, string>) {
  return memberEvent("member-join", createMember(name, { tags }));
}

test("names the flag once, for the first member with a port", async () => {
  const site = new VirtualHub(["member-join=add"]);
  await site.send(join("db", { role: "db" }), join("web1", web), join("web2", web));
  expect(site.log.lines).toEqual([
    expect.stringMatching(
      /^WARN .*"web1".*-handler-pool role=web, and give the servers a readiness check"/,
    ),
  ]);
});

test("does not advise gossipd run for a server that reports its state", async () => {
  const site = new VirtualHub(["*=update"]);
  await site.send(join("web1", { ...web, state: "starting" }));
  expect(site.log.lines).toEqual([expect.stringContaining('-handler-pool role=web"')]);
});

test.for([{ role: undefined }, { role: "" }, { role: "web,api" }, { role: 'my "web" \\ $HOME' }])(
  "the selector for the role $role matches the member",
  async ({ role }) => {
    const tags = { port: "80", state: "ready", ...(role !== undefined && { role }) };
    const site = new VirtualHub(["member-join=add"]);
    await site.send(join("web1", tags));
    const [line] = site.log.lines;
    const { remedy } = JSON.parse(line.slice(line.indexOf("{")));
    const selector = parseSelector(parseFirstShellCommand(remedy).literalWords.at(-1));
    expect(matchesSelector(selector, new Map(Object.entries(tags)))).toBe(true);
    expect(matchesSelector(selector, new Map([["role", "db"]]))).toBe(false);
  },
);

test.for([
  { reason: "no handler takes joins", handlers: ["member-leave=remove", "user=deploy"] },
  { reason: "a state handler takes them", handlers: ["state=render"] },
  { reason: "a background handler takes them", handlers: ["background:*=notify"] },
  { reason: "the agent has a pool", handlers: ["*=update"], options: { restored: [] } },
  { reason: "the member is the agent itself", handlers: ["*=update"], name: "self" },
])("says nothing if $reason", async ({ handlers, name = "web1", options }) => {
  const site = new VirtualHub(handlers, options);
  await site.send(join(name, web));
  expect(site.log.lines).toEqual([]);
});
