import { waitForResponse } from "../../test/traffic/support/request-host.ts";
import type { ProxyName } from "../../test/traffic/support/sample-proxy.ts";
import { getServiceHost, ServicesTestbed } from "../../test/traffic/support/services-testbed.ts";

/**
 * Measures the time from the moment a new service's first member reports that it is ready until the
 * first response through the proxy. The member joins in the `starting` state, as it does under
 * `gossipd run`. Another service has just been added, so the reload throttle applies.
 */
export async function measureNewService(proxy: ProxyName): Promise<number> {
  const testbed = new ServicesTestbed();
  try {
    const { target } = await testbed.addEdge(proxy);
    await testbed.add("shop", "shop1");
    await waitForResponse(target, getServiceHost("shop"), "shop1");
    const { agent } = await testbed.add("api", "api1", { state: "starting" });
    const startedAt = performance.now();
    await agent.setTags({ state: "ready" });
    await waitForResponse(target, getServiceHost("api"), "api1");
    return performance.now() - startedAt;
  } finally {
    await testbed.stop();
  }
}
