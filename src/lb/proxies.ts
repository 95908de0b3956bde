import { lateModule } from "../base/late-module.js";
import type { BalancerConfig } from "./config/config.js";
import type { Proxy, ProxyDeps } from "./proxy.js";

/** The proxy behind a balancer. Each kind is loaded when it is asked for. */
export async function openProxy(config: BalancerConfig, deps: ProxyDeps): Promise<Proxy> {
  switch (config.proxy.kind) {
    case "haproxy": {
      const { openHaproxy } = await lateModule(() => import("./haproxy/haproxy.js"));
      return openHaproxy(config, deps);
    }
    case "nginx": {
      const { openNginx } = await lateModule(() => import("./nginx/nginx.js"));
      return openNginx(config, deps);
    }
    case "command": {
      const { openCommand } = await lateModule(() => import("./command.js"));
      return openCommand(config, deps);
    }
  }
}
