import { expect, test, vi } from "vitest";
import { createConfigFromSettings } from "../../../../../src/agent/config/config.ts";
import { MdnsComponent } from "../../../../../src/agent/net/seeds/mdns-component.ts";
import { address } from "../../../../support/cluster/swim-host.ts";
import { RecordedLog } from "../../../../support/recorded-log.ts";

const discovery = vi.hoisted(() => ({ find: vi.fn(async () => []), close: vi.fn() }));

// Mock mDNS so that the test sends no multicast traffic.
vi.mock("../../../../../src/agent/net/seeds/mdns.ts", () => ({
  startMdnsDiscovery: async () => discovery,
}));

test("stops mDNS queries after a leave so that no sockets are reopened", async () => {
  const { settings } = createConfigFromSettings({ discover: "web" });
  const component = new MdnsComponent({
    logs: { forComponent: () => new RecordedLog() },
    live: { settings },
    serf: { local: { address: address("127.0.0.1:7946") } },
  });
  await component.listen();
  const { find } = component;
  await find?.();
  component.onLeave();
  await find?.();
  expect(discovery.find).toHaveBeenCalledOnce();
  expect(discovery.close).toHaveBeenCalledOnce();
});
