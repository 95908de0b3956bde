import { expect, onTestFinished, test, vi } from "vitest";
import { BalancerGroup } from "../../../src/lb/balancer-group.js";
import { BalancerHost } from "../../../src/lb/balancer-host.js";
import { addHandlerPool } from "../../../src/lb/config/handler-pool-config.js";
import { toLbMember } from "../../../src/lb/model/membership-view.js";
import { createMember } from "../../support/members.js";
import { RecordedLog } from "../../support/recorded-log.js";

test.for([true, false])("passes hasRestarted=%s on to the balancers", async (hasRestarted) => {
  const update = vi.fn();
  const open = vi.spyOn(BalancerGroup, "open").mockResolvedValue({ update });
  onTestFinished(() => open.mockRestore());
  const config = addHandlerPool(undefined, "role=web", "");
  const host = await BalancerHost.open(config, { log: new RecordedLog() });
  const members = ["lb1", "web1"].map((name) => toLbMember(createMember(name)));
  host.update({ self: "lb1", members, joined: true, hasRestarted });
  expect(update.mock.calls).toMatchObject([[{ hasRestarted }]]);
});
