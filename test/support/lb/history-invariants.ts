import { expect } from "vitest";
import type { Instant, Millis } from "../../../src/base/units.ts";
import { BalancerCommands } from "./balancer-commands.ts";
import { extractUnmanagedLines, isValidConfig } from "./fake-proxy.ts";
import type { Invariant } from "./history.ts";
import type { World } from "./world.ts";

/** The balancer never loses or changes a line outside its managed block. */
export function preservesOperatorLines(world: World): Invariant {
  return {
    check() {
      if (extractUnmanagedLines(world.text) !== world.operatorLines)
        expect.fail(`the file should contain\n${world.operatorLines}\nbut is\n${world.text}`);
    },
  };
}

/** Only the operator can make the file invalid. */
export function keepsFileValid(world: World): Invariant {
  return {
    check() {
      if (isValidConfig(world.operatorLines) && !isValidConfig(world.text))
        expect.fail(`the file is not valid:\n${world.text}`);
    },
    checkSettled() {
      if (!world.hasInvalidEdits)
        expect(world.harness.file.history.every(isValidConfig)).toBe(true);
    },
  };
}

export interface RemovalBounds {
  /** Maximum time for which an address without an eligible member may receive requests. */
  readonly normal: Millis;
  /** Time after a fault during which `allowance` is added, for the retry backoff. */
  readonly recoveryTime: Millis;
  readonly allowance: Millis;
}

export function removesServersWithin(bounds: RemovalBounds): (world: World) => Invariant {
  return (world) => {
    /** For each address, when its last eligible member went away, or Infinity while it has one. */
    const vacantSince = new Map<string, Instant>();
    const update = (): void => {
      for (const [ip, since] of vacantSince) vacantSince.set(ip, Math.min(since, world.now));
      for (const { ip } of world.eligible) vacantSince.set(ip, Infinity);
    };
    update();
    return {
      onAction: update,
      check() {
        const { faultUntil, harness, manualChanges, now } = world;
        const isRecovering = now < faultUntil + bounds.recoveryTime;
        const bound = bounds.normal + (isRecovering ? bounds.allowance : 0);
        for (const { ip, node, state } of harness.proxy.servers) {
          // The next drift check repairs a manual change, so the deadline starts again.
          const age = now - Math.max(vacantSince.get(ip) ?? 0, manualChanges.get(ip) ?? 0);
          if (state === "ready" && age > bound)
            expect.fail(
              `${node} ${ip} is served ${age} ms after it was gone; ${JSON.stringify(harness.status.reason)}`,
            );
        }
      },
    };
  };
}

/** In the end the proxy serves exactly the eligible members, and the status says so. */
export function converges(world: World): Invariant {
  return {
    checkSettled() {
      const { proxy, status } = world.harness;
      const served = proxy.servers.filter(({ state }) => state === "ready");
      expect(served.map(({ node, ip }) => `${node} ${ip}`).sort()).toEqual(
        world.eligible.map(({ name, ip }) => `${name} ${ip}`).sort(),
      );
      const applied = status.version;
      expect(status).toMatchObject({ ok: true, reason: null, condition: "in step", applied });
    },
  };
}

/**
 * Whenever `wait`, `ready` or `drain` would report success for one of `nodes`, the proxy agrees, and
 * goes on agreeing until that member changes or another program replaces the file.
 */
export function commandsAreTruthful(nodes: readonly string[]): (world: World) => Invariant {
  return ({ harness }) => {
    const commands = new BalancerCommands(harness);
    const successes = { wait: 0, ready: 0, drain: 0 };
    /** The last command that reported success for each member. A change replaces the member object. */
    let reported = new WeakMap<object, keyof typeof successes>();

    const checkNode = async (node: string): Promise<void> => {
      const member = harness.members.get(node) ?? expect.unreachable();
      const { ip, status, tags } = member;
      if (status !== "alive" || harness.file.hasUnseenEdit) return;
      const record = (command: keyof typeof successes): void => {
        reported.set(member, command);
        successes[command] += 1;
      };
      if (tags.get("state") === "draining") {
        if (await commands.confirms(node, "out")) record("drain");
      } else {
        if (await commands.confirms(node, "serving")) record("ready");
        if ((await commands.wait(node)).isMet) record("wait");
      }
      const command = reported.get(member);
      if (command === undefined) return;
      const servers = [...harness.proxy.servers, ...harness.proxy.oldServers.values()].filter(
        (server) => server.node === node,
      );
      const isQueued = harness.proxy.queuedWorkers.some((it) => it.listServers()[0]?.node === node);
      const agrees =
        command === "drain"
          ? !isQueued && servers.every(({ inUse, state }) => state !== "ready" && inUse === 0)
          : !tags.has("port") && servers.some((item) => item.state === "ready" && item.ip === ip);
      if (!agrees) expect.fail(`${command} succeeded for ${node}, but: ${JSON.stringify(servers)}`);
    };

    return {
      onAction(name) {
        if (name === "replaceFile") reported = new WeakMap();
      },
      async check() {
        for (const node of nodes) await checkNode(node);
      },
      checkSettled() {
        // Commands that never succeed would satisfy the invariant too.
        for (const count of Object.values(successes)) expect(count).toBeGreaterThan(50);
      },
    };
  };
}

/** A deadline closes no request that has no server yet, and each closed stream is logged. */
export function closesOnlyKnownConnections({ harness: { host, proxy } }: World): Invariant {
  return {
    check() {
      if (proxy.queuedWorkers.some(({ request }) => request === "aborted"))
        expect.fail("a queued request was aborted");
    },
    checkSettled() {
      const closed = proxy.queuedWorkers.filter(({ hasStream }) => !hasStream);
      expect(closed.length).toBeGreaterThan(0);
      expect(host.log.lines.filter(({ fields }) => fields.connections === 1)).toHaveLength(
        closed.length,
      );
    },
  };
}

/** The members `nodes`, which never change, stay in rotation whatever the agent knows of them. */
export function keepsServing(nodes: readonly string[]): (world: World) => Invariant {
  return ({ harness: { proxy } }) => ({
    check() {
      const missing = nodes.filter((node) => !proxy.ready.includes(node));
      if (missing.length > 0) expect.fail(`${missing.join()} left the rotation without a cause`);
    },
  });
}

/** While all servers are paused, none leaves the rotation, and the proxy is not reloaded. */
export function ridesOutPauses({ cluster, harness }: World): Invariant {
  const { proxy } = harness;
  const describeProxy = () => ({ ready: proxy.ready, reloads: proxy.reloads.length });
  let before = describeProxy();
  let checksWhileSuspect = 0;
  return {
    onAction() {
      before = describeProxy();
    },
    check() {
      if (!cluster?.areContainersPaused) return;
      expect(describeProxy()).toEqual(before);
      const servers = [...harness.members.values()].filter(({ tags }) => tags.has("role"));
      if (!harness.health.isolated && servers.every((server) => server.locallySuspected))
        checksWhileSuspect += 1;
    },
    checkSettled() {
      // An agent that notices no pause, or that is isolated by it, would satisfy the invariant too.
      expect(checksWhileSuspect).toBeGreaterThan(50);
    },
  };
}
