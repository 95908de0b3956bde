import { setMaxListeners } from "node:events";
import { benchChurn, churnUsage } from "./churn/run.ts";
import { benchCodec } from "./codec.ts";
import { benchIdle, idleUsage } from "./cost/idle.ts";
import { benchCost, costUsage } from "./cost/run.ts";
import { benchDns } from "./dns.ts";
import { benchDocker, dockerUsage } from "./docker/run.ts";
import { benchFailover, failoverUsage } from "./failover/run.ts";
import { benchHandlerCost, handlerCostUsage } from "./handlers/cost.ts";
import { benchMassDrain, massDrainUsage } from "./handlers/mass-drain.ts";
import { benchHandlerPool, handlerPoolUsage } from "./handlers/pool.ts";
import { benchPoolGrowth, poolGrowthUsage } from "./handlers/pool-growth.ts";
import { benchHandlers, handlersUsage } from "./handlers/run.ts";
import { benchLbIdle } from "./lb/idle.ts";
import { benchLb, lbUsage } from "./lb/run.ts";
import { benchVirtualIp, virtualIpUsage } from "./lb/virtual-ip/run.ts";
import { benchLifeguard, lifeguardUsage } from "./lifeguard/run.ts";
import { benchObserve, observeUsage } from "./observe.ts";
import { benchOverhead, overheadUsage } from "./overhead/run.ts";
import { peersUsage } from "./peers/options.ts";
import { benchPeers } from "./peers/run.ts";
import { benchSimulator, runSimulator } from "./simulator.ts";
import { benchConsul, consulUsage } from "./site/consul.ts";
import { benchOverload, overloadUsage } from "./site/overload.ts";
import { benchStorm, stormUsage } from "./storm/run.ts";

const usage = `Usage: npm run bench -- BENCHMARK [OPTIONS]

Benchmarks with real processes:
${peersUsage}${churnUsage}${costUsage}${failoverUsage}${handlersUsage}${handlerCostUsage}${overheadUsage}${handlerPoolUsage}${poolGrowthUsage}${massDrainUsage}${overloadUsage}${consulUsage}${idleUsage}${lbUsage}${virtualIpUsage}  lb-idle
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
  case "overhead":
    await benchOverhead(args);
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
