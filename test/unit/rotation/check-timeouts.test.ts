import { describe, expect, test } from "vitest";
import { getAttemptTimeouts } from "../../../src/rotation/check-timeouts.ts";
import type { HealthCheckTarget } from "../../../src/rotation/policy/decision.ts";
import { sampleBalancer } from "../../support/lb/samples.ts";
import { VirtualBalancer } from "../../support/lb/virtual-balancer.ts";

const explicitProbe = { path: "/", timeout: 200, tries: 2 };
const probe = { ...explicitProbe, hasDefaultTimeout: true };
const target = { ip: "192.0.2.1", port: 80, probe };

describe("getAttemptTimeouts", () => {
  test.for([
    { rtt: 0.2, connectTime: 0, tls: false, expected: [200, 200] },
    { rtt: 250, connectTime: 250, tls: false, expected: [450, 450] },
    { rtt: 250, connectTime: 250, tls: true, expected: [450, 950] },
    { rtt: 250, connectTime: 0, tls: false, expected: [450, 450] },
    { rtt: 30, connectTime: 150, tls: false, expected: [230, 350] },
    { rtt: 5_000, connectTime: 1_100, tls: true, expected: [1_200, 3_200] },
    { rtt: undefined, connectTime: 600, tls: false, expected: [1_200, 800] },
    { rtt: undefined, connectTime: 0, tls: true, expected: [1_200, 200] },
  ])("allows $expected for RTT $rtt, connect time $connectTime and TLS $tls", (row) => {
    const timeouts = getAttemptTimeouts({ ...target, getRoundTripTime: () => row.rtt }, row.tls);
    expect([timeouts.connect, timeouts.exchange(row.connectTime)]).toEqual(row.expected);
  });

  test.for([
    ["an explicit timeout", { ...target, probe: explicitProbe, getRoundTripTime: () => 600 }],
    ["a check outside an agent", target],
  ] as const)("adds nothing to %s", ([, check]) => {
    const { connect, exchange } = getAttemptTimeouts(check, true);
    expect([connect, exchange(150)]).toEqual([200, 50]);
  });
});

describe("a pool with a TLS server that is 600 ms away", () => {
  const rtt = 600;

  async function startPool({ isMeasured = true, service = "healthy", pool = {} } = {}) {
    const far = { service };
    /** Takes as long as the attempts of a real check would. */
    const check = async (request: HealthCheckTarget): Promise<string | undefined> => {
      if (request.ip !== "10.0.0.2") return "";
      for (let attempt = 0; attempt < request.probe.tries; attempt += 1) {
        const { connect, exchange } = getAttemptTimeouts(request, true);
        const connects = far.service !== "silent" && rtt < connect;
        await harness.host.sleep(connects ? rtt + Math.min(3 * rtt, exchange(rtt)) : connect);
        if (connects && 3 * rtt < exchange(rtt) && far.service === "healthy") return "";
      }
      return undefined;
    };
    const rtts = new Map(isMeasured ? [["web2", rtt]] : []);
    const pools = sampleBalancer().pools.map((sample) => ({ ...sample, probe, ...pool }));
    const harness = new VirtualBalancer({ pools }, true, {
      probe: check,
      getRoundTripTime: (node) => rtts.get(node),
    });
    if (!("exclusive" in pool)) harness.setMember("web1");
    await harness.host.advance(5_000);
    /** Each change of whether the distant server is in rotation. */
    const rotation = [false];
    harness.proxy.onChange = () => {
      const isReady = harness.proxy.served.includes("web2 ready");
      if (isReady !== rotation.at(-1)) rotation.push(isReady);
    };
    harness.setMember("web2");
    await harness.host.advance(15_000);
    return { far, harness, rotation };
  }

  test.for([true, false])(
    "keeps it while suspect or disputed (measured: %s)",
    async (isMeasured) => {
      const { harness, rotation } = await startPool({ isMeasured });
      harness.setMember("web2", { suspected: true });
      await harness.host.advance(5_000);
      harness.setMember("web2", { suspected: false, status: "failed" });
      await harness.host.advance(10_000);
      expect(rotation).toEqual([false, true]);
    },
  );

  test.for(["silent", "failing"])("never admits it if it is %s", async (service) => {
    const { rotation } = await startPool({ isMeasured: false, service });
    expect(rotation).toEqual([false]);
  });

  test("suspends it after two connect timeouts if it goes silent", async () => {
    const { far, harness, rotation } = await startPool();
    far.service = "silent";
    harness.setMember("web2", { suspected: true });
    await harness.host.advance(2 * (200 + rtt) + 300);
    expect(rotation).toEqual([false, true, false]);
  });

  test("keeps it as the primary if only its agent fails", async () => {
    const exclusive = { epochTag: "role_epoch", noPrimary: "refuse" };
    const { harness } = await startPool({ pool: { exclusive } });
    harness.setMember("web2", { status: "failed" });
    await harness.host.advance(10_000);
    expect(harness.proxy.served).toEqual(["web2 ready"]);
  });
});
