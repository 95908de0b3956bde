import { minutes, seconds } from "../../../src/base/units.ts";
import type { HistoryProfile } from "./history.ts";
import { type ActionName, clusterSize, maxFaultDuration } from "./history-actions.ts";
import {
  closesOnlyKnownConnections,
  commandsAreTruthful,
  converges,
  keepsFileValid,
  keepsServing,
  preservesOperatorLines,
  removesServersWithin,
  ridesOutPauses,
} from "./history-invariants.ts";
import { PolicyChecker } from "./policy-checker.ts";
import { sampleBalancer } from "./samples.ts";
import type { WorldOptions } from "./world.ts";

/** The invariants that hold in every history. */
const fileInvariants = [preservesOperatorLines, keepsFileValid];

/**
 * Membership changes, restarts, manual edits and faults. Three members never change, which keeps the
 * panic threshold out of these histories.
 */
export function createChaosProfile(runtime: boolean): HistoryProfile {
  const recoveryTime = seconds(20);
  const bounds = {
    // Without the runtime API, a removal waits for a throttled reload.
    normal: runtime ? 100 : seconds(13),
    recoveryTime,
    allowance: recoveryTime + maxFaultDuration,
  };
  return {
    world: { members: listWebServers(1, 3), runtime },
    nodes: listWebServers(10, 21),
    actions: byWeight({
      join: 2,
      leave: 1,
      fail: 1,
      suspectBriefly: 1,
      drain: 1,
      ready: 1,
      setWeight: 1,
      restartAgent: 1,
      restartProxy: 1,
      deleteLine: 1,
      setServerState: 1,
      injectTimedFault: 1,
      startRequests: 1,
    }),
    drawPause: (world) => world.pick([1, 1, 20, 200, 1_000, 3_000]),
    checkInterval: { first: 20, max: 20 },
    invariants: [...fileInvariants, removesServersWithin(bounds), converges],
    ending: { actions: ["clearFaults"], duration: minutes(2) },
  };
}

/** Drains, pauses and lasting faults, during which `wait`, `ready` and `drain` run all the time. */
export function createCommandProfile(runtime: boolean): HistoryProfile {
  const nodes = listWebServers(1, 3);
  return {
    world: { members: [...nodes, "web9"], runtime },
    nodes,
    actions: byWeight({
      join: 3,
      drain: 2,
      crash: 1,
      move: 1,
      setInvalidPort: 1,
      routeRequest: 1,
      pause: 1,
      resume: 2,
      restartAgent: 1,
      reloadCurrentFile: 1,
      slowDownProxy: 1,
      breakProxy: 1,
      clearFaults: 2,
    }),
    drawPause: (world) => world.pick([0, 10, 60, 300, 1_500, 4_000]),
    checkInterval: { first: 5, max: 200 },
    invariants: [...fileInvariants, commandsAreTruthful(nodes)],
    ending: { actions: [], duration: 0 },
  };
}

/**
 * Everything that leaves the balancer with incomplete knowledge: another program's reloads and files,
 * lost state, partial member lists and queued requests.
 */
export function createUncertaintyProfile(runtime: boolean): HistoryProfile {
  const [nodes, stable] = [listWebServers(1, 3), listWebServers(8, 9)];
  return {
    ...createCommandProfile(runtime),
    world: { members: [...nodes, ...stable], runtime },
    actions: byWeight({
      ready: 4,
      drainWithDeadline: 4,
      queueRequest: 2,
      reloadSlowly: 3,
      replaceFile: 1,
      loseState: 1,
      restartAgent: 1,
      wait: 3,
    }),
    invariants: [
      ...fileInvariants,
      commandsAreTruthful(nodes),
      closesOnlyKnownConnections,
      keepsServing(stable),
      converges,
    ],
    ending: { actions: [], duration: minutes(1) },
  };
}

/**
 * Real failure detection, reused addresses, unreliable tasks, and an operator who edits the file at
 * the same time. Five members never change.
 */
export const gossipProfile: HistoryProfile = {
  world: { members: listWebServers(1, 10), gossip: {}, config: enableProbes() },
  nodes: listWebServers(6, 10),
  actions: byWeight({
    startContainer: 2,
    stopContainer: 1,
    killContainer: 1,
    replaceContainer: 1,
    killAgent: 1,
    restartProxy: 1,
    injectTaskFaults: 1,
    addValidLine: 1,
    addInvalidLine: 1,
    addUnloadableLine: 1,
  }),
  drawPause: (world) => world.randomBelow(seconds(8)),
  checkInterval: { first: 250, max: 250 },
  invariants: [
    ...fileInvariants,
    // The normal bound covers the time that the cluster needs to detect a failure.
    removesServersWithin({
      normal: seconds(15),
      recoveryTime: seconds(35),
      allowance: seconds(35),
    }),
    converges,
  ],
  ending: { actions: [], duration: minutes(2) },
};

/**
 * The machine of all servers is paused, as for a snapshot, while a second balancer keeps responding.
 * Every change of the rotation needs a reload.
 */
export function createPauseProfile(size: number): HistoryProfile {
  const members = listWebServers(1, size);
  return {
    world: {
      members,
      runtime: false,
      gossip: {},
      peers: ["lb2"],
      watchesServers: true,
      config: enableProbes(2),
    },
    nodes: members,
    actions: ["pauseAllContainers"],
    drawPause: (world) => seconds(30) + world.randomBelow(seconds(10)),
    checkInterval: { first: 100, max: 100 },
    invariants: [...fileInvariants, ridesOutPauses, converges],
    ending: { actions: [], duration: minutes(1) },
  };
}

/** Mass failures, isolation, hostile tags and shared addresses, over hours. */
export const policyProfile: HistoryProfile = {
  world: { members: [], intervals: { interval: minutes(60), watchInterval: minutes(60) } },
  nodes: listWebServers(1, clusterSize),
  actions: byWeight({
    rejoin: 24,
    leave: 8,
    crash: 16,
    crashMany: 3,
    rejoinFailed: 3,
    suspect: 6,
    refute: 3,
    moveToSharedAddress: 4,
    setAnyTag: 12,
    reap: 3,
    isolate: 1,
    reconnect: 1,
    restartAgent: 2,
    wait: 14,
  }),
  drawPause: (world, action) =>
    action === "wait" ? world.pick([1, 50, 700, 1_000, 9_000, 61_000, 700_000]) : 0,
  checkInterval: { first: minutes(60), max: minutes(60) },
  invariants: [...fileInvariants, (world) => new PolicyChecker(world)],
  ending: { actions: ["heal"], duration: seconds(1) },
};

/** Returns the settings with which the balancer probes services itself. */
export function enableProbes(tries = 1): WorldOptions["config"] {
  const probe = { path: undefined, timeout: 200, tries };
  return { pools: sampleBalancer().pools.map((pool) => ({ ...pool, probe })) };
}

export function listWebServers(first: number, last: number): string[] {
  return Array.from({ length: last - first + 1 }, (_, index) => `web${first + index}`);
}

/** The order of the keys determines which history a seed produces. */
function byWeight(weights: Partial<Record<ActionName, number>>): ActionName[] {
  return Object.entries(weights).flatMap(([name, weight]) => Array(weight).fill(name));
}
