import { setMaxListeners } from "node:events";
import { benchChurn, churnUsage } from "./churn/run.js";
import { benchCodec } from "./codec.js";
import { benchIdle, idleUsage } from "./cost/idle.js";
import { benchCost, costUsage } from "./cost/run.js";
import { benchDns } from "./dns.js";
import { benchDocker, dockerUsage } from "./docker/run.js";
import { benchFailover, failoverUsage } from "./failover/run.js";
import { benchHandlerCost, handlerCostUsage } from "./handlers/cost.js";
import { benchMassDrain, massDrainUsage } from "./handlers/mass-drain.js";
import { benchHandlerPool, handlerPoolUsage } from "./handlers/pool.js";
import { benchPoolGrowth, poolGrowthUsage } from "./handlers/pool-growth.js";
import { benchHandlers, handlersUsage } from "./handlers/run.js";
import { benchLbIdle } from "./lb/idle.js";
import { benchLb, lbUsage } from "./lb/run.js";
import { benchVirtualIp, virtualIpUsage } from "./lb/virtual-ip/run.js";
import { benchLifeguard, lifeguardUsage } from "./lifeguard/run.js";
import { benchObserve, observeUsage } from "./observe.js";
import { peersUsage } from "./peers/options.js";
import { benchPeers } from "./peers/run.js";
import { benchSimulator, runSimulator } from "./simulator.js";
import { benchConsul, consulUsage } from "./site/consul.js";
import { benchOverload, overloadUsage } from "./site/overload.js";
import { benchStorm, stormUsage } from "./storm/run.js";

const usage = `Usage: npm run bench -- BENCHMARK [OPTIONS]

Benchmarks with real processes:
${peersUsage}${churnUsage}${costUsage}${failoverUsage}${handlersUsage}${handlerCostUsage}${handlerPoolUsage}${poolGrowthUsage}${massDrainUsage}${overloadUsage}${consulUsage}${idleUsage}${lbUsage}${virtualIpUsage}  lb-idle
      Measure the CPU usage of an idle load balancer.
  dns
      Measure DNS throughput and CPU usage.
${observeUsage}${dockerUsage}
Benchmarks in the simulator:
${stormUsage}${lifeguardUsage}  simulator
      Measure the CPU time and memory of the simulator itself.

Microbenchmarks:
  codec
      Compare the message codec with msgpackr.

See docs/benchmarks.md for results.
`;

// Every network and installation of a benchmark adds an exit listener.
setMaxListeners(0, process);

const [benchmark = "", ...args] = process.argv.slice(2);
switch (benchmark) {
  case "churn":
    await benchChurn(args);
    break;
  case "codec":
    process.stdout.write(`Node.js ${process.version}, medians of interleaved runs\n`);
    await benchCodec();
    break;
  case "consul":
    process.exit(await benchConsul(args));
    break;
  case "cost":
    await benchCost(args);
    break;
  case "dns":
    await benchDns();
    break;
  case "docker":
    process.exit(benchDocker(args));
    break;
  case "failover":
    process.exit(await benchFailover(args));
    break;
  case "handlers":
    await benchHandlers(args);
    break;
  case "handler-cost":
    await benchHandlerCost(args);
    process.exit(0);
    break;
  case "handler-pool":
    await benchHandlerPool(args);
    break;
  case "idle":
    await benchIdle(args);
    break;
  case "lb-idle":
    await benchLbIdle();
    break;
  case "lb":
    await benchLb(args);
    break;
  case "lifeguard":
    await benchLifeguard(args);
    break;
  case "mass-drain":
    await benchMassDrain(args);
    break;
  case "storm":
    process.stdout.write(
      `npm run bench -- storm ${args.join(" ")} (Node.js ${process.version})\n\n`,
    );
    benchStorm(args);
    break;
  case "observe":
    await benchObserve(args);
    process.exit(0);
    break;
  case "overload":
    await benchOverload(args);
    break;
  case "peers":
    process.exit(await benchPeers(args));
    break;
  case "pool-growth":
    await benchPoolGrowth(args);
    break;
  case "virtual-ip":
    await benchVirtualIp(args);
    break;
  case "simulator":
    await benchSimulator();
    break;
  // Internal: the child process that `simulator` spawns.
  case "simulator-run":
    runSimulator(args[0] ?? "");
    break;
  default:
    process.stderr.write(usage);
    process.exit(1);
}
