import { describe, expect, test } from "vitest";
import { addHandlerPool } from "../../../../src/rotation/config/handler-pool-config.ts";
import {
  edgeConfig,
  member,
  PolicyHarness,
  readyNodes,
  serverStates,
  tcpCheck,
  webPool,
} from "../../../support/lb/policy.ts";

const slow = { state: "starting", degraded: "slow" };
const conditions = {
  ready: { tags: { state: "ready" } },
  slow: { tags: slow },
  cold: { tags: { ...slow, degraded: "cold" } },
  failing: { tags: { ...slow, degraded: "failing" } },
  "failing-api": { tags: { ...slow, degraded: "failing", role: "api" } },
  "failing-maint": { tags: { state: "maint", degraded: "failing" } },
  failed: { status: "failed" },
  unready: { tags: { state: "starting" } },
  draining: { tags: { state: "draining" } },
  maint: { tags: { ...slow, state: "maint" } },
  weightless: { tags: { ...slow, weight: "0" } },
  leaving: { tags: slow, status: "leaving" },
  suspect: { suspected: true },
  "slow-suspect": { tags: slow, suspected: true },
  "slow-api": { tags: { ...slow, role: "api" } },
};

/** Returns the members web1, web2 and so on, in the conditions that `text` lists. */
const members = (text) =>
  text.split(" ").map((name, index) => member(`web${index + 1}`, conditions[name]));

/** Returns the numbers of the servers in rotation, such as `1 3`. */
const rotation = (decision) =>
  readyNodes(decision, decision.desired.pools[0].name).join(" ").replaceAll("web", "");

const withPool = (changes) => ({ ...edgeConfig, pools: [{ ...webPool, ...changes }] });
const [handlerPool] = addHandlerPool(undefined, "role in (web|api)", "").balancers;

describe.for([
  ["a configured pool", edgeConfig],
  ["the handler pool", handlerPool],
])("%s", ([, config]) => {
  test.for([
    ["slow ready ready ready", "2 3 4"],
    ["slow slow ready ready", "3 4"],
    ["slow slow slow ready", "1 2 3 4"],
    ["slow slow cold ready", "1 2 3 4"],
    ["cold cold cold ready", "4"],
    ["cold unready unready unready", "1"],
    ["unready unready slow ready", "4"],
    ["slow draining maint weightless", "1"],
    ["slow leaving weightless ready", "4"],
    ["failing failing failing failing", "1 2 3 4"],
    ["failing failing failing ready", "4"],
    ["failing failing failing slow", "4"],
    ["failing cold unready draining", "1 2"],
    ["failing slow slow ready", "2 3 4"],
    ["failing failing-maint draining unready", "1"],
  ])("with the members %j uses the servers %j", ([text, expected]) => {
    const withPorts = (list) => list.map((it) => ({ ...it, gossipPort: 7946 }));
    const harness = new PolicyHarness(config, withPorts(members("ready ready ready ready")));
    expect(rotation(harness.setMembers(withPorts(members(text))))).toBe(expected);
    expect(rotation(harness.advance(60_000))).toBe(expected);
  });
});

test.for([
  ["the handler pool decides for each role", handlerPool, "1 2 3 5"],
  ["a configured pool decides once", withPool({ select: handlerPool.pools[0].select }), "1 2 3"],
])("with a slow service beside a fast one, %s", ([, config, expected]) => {
  const list = members("ready ready ready slow slow-api").map((it) => ({ ...it, gossipPort: 1 }));
  expect(rotation(new PolicyHarness(config, list).decide())).toBe(expected);
});

test("the handler pool uses the failing servers of a role that has no others", () => {
  const list = members("ready failing failing-api").map((it) => ({ ...it, gossipPort: 1 }));
  expect(rotation(new PolicyHarness(handlerPool, list).decide())).toBe("1 3");
});

test.for([
  ["app in (shop|blog)", "1 2"],
  ["app in (shop|blog),!lb=off", "1 2"],
  ["zone=a,app in (shop|blog)", "1"],
  ["role=web,app in (shop|blog)", "1"],
  ["app", "1"],
])("with the selector %j and a failing blog beside a shop, uses %j", ([selector, expected]) => {
  const [config] = addHandlerPool(undefined, selector, "").balancers;
  const list = [
    member("web1", { gossipPort: 1, tags: { app: "shop", zone: "a" } }),
    member("web2", { gossipPort: 1, tags: { ...conditions.failing.tags, app: "blog", zone: "a" } }),
  ];
  expect(rotation(new PolicyHarness(config, list).decide())).toBe(expected);
});

test.for(["slow", "failing"])("an exclusive pool does not use a %s primary", (condition) => {
  const config = withPool({ exclusive: { epochTag: "role_epoch", noPrimary: "refuse" } });
  const harness = new PolicyHarness(config, members("ready"));
  expect(rotation(harness.setMembers(members(condition)))).toBe("");
});

test("servers that are slow in turn stay in rotation until one has been ready for 10 s", () => {
  const harness = new PolicyHarness(edgeConfig, members("slow ready"));
  expect(rotation(harness.decide())).toBe("2");
  harness.setMembers(members("ready ready"));
  harness.advance(4_000);
  const decision = harness.setMembers(members("ready slow"));
  expect(rotation(decision)).toBe("1 2");
  expect(decision.deadline).toBe(harness.now + 6_000);
  expect(rotation(harness.advance(6_000))).toBe("1");
});

test.for(["ready", "slow"])(
  "a failing server that becomes %s displaces the others only after 10 s",
  (condition) => {
    const harness = new PolicyHarness(edgeConfig, members("failing failing failing"));
    const decision = harness.setMembers(members(`${condition} failing failing`));
    expect(rotation(decision)).toBe("1 2 3");
    expect(decision.deadline).toBe(harness.now + 10_000);
    expect(rotation(harness.advance(10_000))).toBe("1");
  },
);

test.for([
  { degradation: "failing", stop: "draining", expected: "1" },
  { degradation: "failing", stop: "unready", expected: "1" },
  { degradation: "slow", stop: "draining", expected: "1 2" },
])(
  "if one of two $degradation servers is $stop and then ready, the pool uses $expected",
  ({ degradation, expected, stop }) => {
    const harness = new PolicyHarness(edgeConfig, members(`${degradation} ${degradation}`));
    harness.setMembers(members(`${stop} ${degradation}`));
    expect(rotation(harness.setMembers(members(`ready ${degradation}`)))).toBe(expected);
  },
);

test("the first server to recover from a stall does not displace one that is still slow", () => {
  const harness = new PolicyHarness(edgeConfig, members("failing failing"));
  expect(rotation(harness.setMembers(members("ready slow")))).toBe("1 2");
  expect(rotation(harness.advance(10_000))).toBe("1");
});

test.for([
  ["a configured pool", edgeConfig],
  ["the handler pool", handlerPool],
])("in %s, a failing server does not displace unchecked failed members", ([, config]) => {
  const list = (text) => members(text).map((it) => ({ ...it, gossipPort: 7946 }));
  const harness = new PolicyHarness(config, list("ready ready failing"));
  expect(rotation(harness.setMembers(list("failed failed failing")))).toBe("1 2 3");
  expect(rotation(harness.advance(60_000))).toBe("1 2 3");
});

test("a new ready server displaces the failing ones at once", () => {
  const harness = new PolicyHarness(edgeConfig, members("failing failing"));
  expect(rotation(harness.setMembers(members("failing failing ready")))).toBe("3");
});

test("servers that were failing a moment ago count towards a slow majority", () => {
  const harness = new PolicyHarness(edgeConfig, members("failing failing ready"));
  expect(rotation(harness.setMembers(members("slow slow ready")))).toBe("1 2 3");
});

test.for([
  [["ready slow"], "2"],
  [["ready failing"], "1"],
  // The failing server is still in rotation while the other recovers, but is no substitute for it.
  [["failing failing", "ready failing"], "1 2"],
])("with the members %j, of which the first is flapping, the pool uses %j", ([steps, expected]) => {
  const config = { ...edgeConfig, damping: { ...edgeConfig.damping, suppress: 1, reuse: 0.1 } };
  const harness = new PolicyHarness(config, members("ready ready"));
  harness.setMembers(members("failed ready"));
  expect(rotation(harness.setMembers(members("ready ready")))).toBe("2");
  const decisions = steps.map((text) => harness.setMembers(members(text)));
  expect(rotation(decisions.at(-1))).toBe(expected);
});

test("the first cold server to become ready displaces the others at once", () => {
  const harness = new PolicyHarness(edgeConfig, members("cold cold"));
  expect(rotation(harness.setMembers(members("ready cold")))).toBe("1");
});

test.for([
  ["slow slow slow", "drain", "2 3"],
  ["slow slow ready", "out", "3"],
  ["ready slow", "drain", "2"],
  ["slow ready ready", "ready", "1 2 3"],
  ["slow slow", "ready", "1 2"],
  ["failing failing", "drain", "2"],
  ["ready failing", "out", "2"],
  ["failing ready", "ready", "1 2"],
])("with the members %j, overriding the first to %s leaves %j", ([text, admission, expected]) => {
  const harness = new PolicyHarness(edgeConfig, members(text));
  harness.execute({ kind: "override", node: "web1", admission });
  expect(rotation(harness.decide())).toBe(expected);
});

describe("with health checks", () => {
  function startChecked(text) {
    const harness = new PolicyHarness(withPool({ probe: tcpCheck }));
    for (const { ip } of members(text)) harness.checkResults.set(`${ip}:80`, "yes");
    harness.setMembers(members(text));
    return harness;
  }

  test("a new member displaces a slow server only once it has passed its check", () => {
    const harness = startChecked("slow");
    expect(rotation(harness.setMembers(members("slow ready")))).toBe("1");
    harness.checkResults.set("10.0.0.2:80", "no");
    expect(rotation(harness.decide())).toBe("1");
    harness.checkResults.set("10.0.0.2:80", "yes");
    expect(rotation(harness.decide())).toBe("2");
  });

  test.for([
    ["slow ready", "slow suspect"],
    ["slow slow", "slow slow-suspect"],
  ])("the members %j lose a suspect that fails its check", ([before, after]) => {
    const harness = startChecked(before);
    harness.checkResults.set("10.0.0.2:80", "no");
    const decision = harness.setMembers(members(after));
    expect(serverStates(decision)).toEqual(["web1 ready alive", "web2 drain suspected"]);
  });

  test.for([
    ["yes", "1"],
    ["no", "2"],
  ])(
    "beside a failed member whose check says %j, a failing one leaves %j",
    ([result, expected]) => {
      const harness = startChecked("ready ready ready");
      harness.checkResults.set("10.0.0.1:80", result);
      harness.setMembers(members("failed ready ready"));
      expect(rotation(harness.setMembers(members("failed failing unready")))).toBe(expected);
    },
  );

  test("failing servers return in the decision that ends the only dispute", () => {
    const harness = startChecked("ready failing failing");
    expect(rotation(harness.setMembers(members("failed failing failing")))).toBe("1");
    expect(rotation(harness.advance(400_000))).toBe("1");
    harness.checkResults.set("10.0.0.1:80", "no");
    expect(rotation(harness.decide())).toBe("2 3");
  });

  test("a failing server whose failure is disputed does not displace the others", () => {
    const harness = startChecked("failing failing");
    const [first, second] = members("failing failing");
    harness.setMembers([{ ...first, status: "failed" }, second]);
    expect(rotation(harness.advance(60_000))).toBe("1 2");
  });

  test("a restart keeps the slow servers without a new check", () => {
    const harness = startChecked("slow slow ready");
    harness.restart();
    harness.checkResults.clear();
    expect(rotation(harness.advance(1_000))).toBe("1 2 3");
  });
});
