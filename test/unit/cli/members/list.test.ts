import { expect, test } from "vitest";
import { runCliCommand } from "../../../support/cli/run-command.ts";
import { createMember } from "../../../support/members.ts";
import { TestRpcServer } from "../../../support/rpc/test-server.ts";

const hold = { penalty: 3, until: "2030-01-01T00:00:00.000Z" };

test.for([
  { title: "no hold if it returns no status", status: null, held: undefined },
  {
    title: "the holds in its status",
    status: { balancers: [{ name: "edge", damped: [{ node: "web1", ...hold }] }] },
    held: [{ balancer: "edge", ...hold }],
  },
])(
  "members asks a balancer only for flap penalties, and shows $title",
  async ({ held, status }) => {
    const fakeAgent = await TestRpcServer.start();
    const { api } = fakeAgent;
    api.memberList = [createMember("web1")];
    api.statsSections = new Map([...api.statsSections, ["load_balancer", new Map()]]);
    api.topics = new Map([["lb-status", { status }]]);
    const { stdout } = await runCliCommand(fakeAgent, "members", "-format=json");
    expect(JSON.parse(stdout).members[0].held).toEqual(held);
    expect(api.calls).toContain('ask lb-status {"ifDamped":true}');
  },
);
