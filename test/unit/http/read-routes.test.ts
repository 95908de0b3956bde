import { expect, test, vi } from "vitest";
import { statusPageHeader } from "../../../src/base/cluster/pool-handlers.ts";
import { ScriptedHost, startHttpFixture } from "../../support/http/scripted-host.ts";

test.for([
  { client: "the status page", headers: { [statusPageHeader]: "1" }, calls: 0 },
  { client: "any other client", headers: {}, calls: 1 },
])(
  "GET /v1/members from $client consults the handler pool $calls times",
  async ({ calls, headers }) => {
    const poolView = vi.fn(async () => undefined);
    const { url } = await startHttpFixture({}, Object.assign(new ScriptedHost(), { poolView }));
    const response = await fetch(`${url}/v1/members`, { headers });
    expect(await response.json()).toMatchObject([{ name: "web1" }, { name: "web2" }]);
    expect(poolView).toHaveBeenCalledTimes(calls);
  },
);
