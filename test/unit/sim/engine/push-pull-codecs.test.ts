import { afterEach, describe, expect, test, vi } from "vitest";
import { minutes, seconds } from "../../../../src/base/units.ts";
import { serfDefaults } from "../../../../src/serf/config.ts";
import { Serf } from "../../../../src/serf/serf.ts";
import { defaultStateCodec } from "../../../../src/serf/state-codec.ts";
import {
  ClusterSimulator,
  type SimNodeConfig,
} from "../../../../src/sim/engine/cluster-simulator.ts";
import { SharedSerfState } from "../../../../src/sim/engine/shared-member-list.ts";
import { defaultPushPullCodec } from "../../../../src/swim/members/push-pull-codec.ts";
import { emptyBytes } from "../../../../src/wire/bytes.ts";
import type { SerfPushPull } from "../../../../src/wire/serf-messages.ts";
import { StreamReader } from "../../../../src/wire/stream.ts";
import { address } from "../../../support/cluster/swim-host.ts";
import { sampleSeeds } from "../../../support/seeds.ts";
import { generatePlan } from "../../../support/trial/plan.ts";
import { Trace } from "../../../support/trial/trace.ts";
import { runTrial } from "../../../support/trial/trial.ts";

afterEach(() => {
  vi.restoreAllMocks();
});

test.for(sampleSeeds([1, 2, 3]))(
  "the fault simulation with seed %i uses the production tables and push/pull codecs",
  (seed) => {
    const seal = vi.spyOn(defaultPushPullCodec, "seal");
    const readMembers = vi.spyOn(defaultPushPullCodec, "readMembers");
    const encode = vi.spyOn(defaultStateCodec, "encode");
    const decode = vi.spyOn(defaultStateCodec, "decode");
    const nodesWithCustomStores: string[] = [];

    const { failure } = runTrial(generatePlan(seed), (config, host) => {
      if (config.stores !== undefined) nodesWithCustomStores.push(config.name);
      return new Serf(config, host);
    });

    expect(failure).toBeUndefined();
    expect(nodesWithCustomStores).toEqual([]);
    for (const spy of [seal, readMembers, encode, decode]) expect(spy).toHaveBeenCalled();
  },
);

describe("the simulator's optimised push/pull codecs match the production codecs", () => {
  const size = 12;

  /** Crashes one node, lets another leave, and stalls a third until it has been declared dead. */
  function failAndLeave(world: ClusterSimulator): void {
    world.crash(world.node(3));
    world.pause(world.node(4));
    const leaver = world.node(5).process;
    leaver?.dispatch((now) => leaver.serf.leave(now, () => world.crash(world.node(5))));
    world.run(minutes(1));
    world.resume(world.node(4));
  }

  /** Joins enough nodes at once to trigger the extra push/pulls that follow a join storm. */
  function joinStorm(world: ClusterSimulator): void {
    for (let index = 0; index < 6; index += 1) {
      world.start(world.add(`new${index}`)).join([world.node(index)]);
    }
  }

  /** Cuts off two nodes, so that both have private suspicions when they reconnect. */
  function isolate(world: ClusterSimulator): void {
    for (const index of [1, 2]) world.block(world.node(index));
    world.run(seconds(40));
    for (const index of [1, 2]) world.unblock(world.node(index));
  }

  function digestOf(disturb: (world: ClusterSimulator) => void, config: SimNodeConfig): string {
    const history = new Trace();
    const world = new ClusterSimulator({ seed: 1, config, history });
    world.populate(Array.from({ length: size }, (_, index) => `n${index}`));
    world.run(seconds(5));
    disturb(world);
    world.run(minutes(2));
    expect(world.total("pushPulls")).toBeGreaterThan(size);
    return history.digest;
  }

  /** Keeps the shared tables, which determine the probe order, and replaces only the codecs. */
  function useDefaultCodecs(): void {
    const { createStores } = SharedSerfState.prototype;
    vi.spyOn(SharedSerfState.prototype, "createStores").mockImplementation(function (
      this: SharedSerfState,
    ) {
      const shared = createStores.call(this);
      const swim = { ...shared.swim, codec: defaultPushPullCodec };
      return { ...shared, swim, codec: defaultStateCodec };
    });
  }

  describe.for([false, true])("compression=%s", (compression) => {
    test.for([
      { name: "failures and a leave", disturb: failAndLeave },
      { name: "a join storm", disturb: joinStorm },
      { name: "an isolation", disturb: isolate },
    ])("produces the same trace for $name", ({ disturb }) => {
      const config = { compression, isolation: true };
      const withRosterCodecs = digestOf(disturb, config);
      useDefaultCodecs();
      expect(digestOf(disturb, config)).toBe(withRosterCodecs);
    });
  });
});

describe("a node that receives a push/pull identical to its own state", () => {
  const members = ["a", "b", "c", "d"].map((name) => ({ name, address: address("10.0.0.1:1") }));
  const roster = new SharedSerfState(members, { ...serfDefaults, tags: new Map() }, 0);

  test("decodes only the first two members of a push/pull that matches the local state", () => {
    const { codec, records } = roster.createStores().swim;
    const secrets = { keyring: undefined };
    const bytes = codec.seal(
      {
        kind: "push-pull",
        join: false,
        members: records.values(),
        include: undefined,
        userState: emptyBytes,
      },
      { ...secrets, compression: false, nonce: () => emptyBytes },
    );
    const message = new StreamReader(secrets, codec.readMembers).feed(bytes);
    expect(message).toMatchObject({ members: [{ node: "a" }, { node: "b" }] });
  });

  test("decodes status times only for left members when a push/pull matches the local state", () => {
    const { codec, membership } = roster.createStores();
    const clocks = { ltime: 5, eventLtime: 1, queryLtime: 1 };
    const bytes = codec.encode(
      { kind: "push-pull", ...clocks, leftMembers: ["c"], events: [] },
      membership.values(),
    );
    const { statusLtimes } = codec.decode(bytes) as SerfPushPull;
    expect([...statusLtimes]).toEqual([["c", 3]]);
  });
});
