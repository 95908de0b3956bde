import { expect, test, vi } from "vitest";
import { configOf } from "../../../src/agent/config/config.js";
import { LocalNetwork } from "../../../src/agent/net/local-network.js";
import { RecordedLog } from "../../support/recorded-log.js";
import { address } from "../../support/swim-host.js";

const discovery = vi.hoisted(() => ({ find: vi.fn(async () => []), close: vi.fn() }));

// Mock mDNS so that the test sends no multicast traffic.
vi.mock("../../../src/agent/net/mdns.js", () => ({ discover: async () => discovery }));

test("stops mDNS queries after a leave so that no sockets are reopened", async () => {
  const { settings } = configOf({ discover: "web" });
  const network = new LocalNetwork({
    logs: { of: () => new RecordedLog() },
    live: { settings },
    serf: { local: { address: address("127.0.0.1:7946") } },
  });
  await network.serve();
  const { find } = network;
  await find?.();
  network.leaving();
  await find?.();
  expect(discovery.find).toHaveBeenCalledOnce();
  expect(discovery.close).toHaveBeenCalledOnce();
});
