import { describe, expect, test } from "vitest";
import { toIpv4MappedIp } from "../../../src/base/cluster/address.ts";
import { evaluateAliveMessage, isValidAliveMessage } from "../../../src/swim/alive.ts";
import { getRefutationIncarnation } from "../../../src/swim/local-state-broadcaster.ts";
import type { SwimMember } from "../../../src/swim/members/member.ts";
import {
  classifyDeadMessage,
  evaluateDeadMessage,
  evaluateSuspectMessage,
} from "../../../src/swim/suspect-dead.ts";
import type { AliveMessage, NodeState } from "../../../src/wire/swim-messages.ts";
import {
  address,
  makeAliveMessage,
  noBytes,
  stockVersions,
  text,
} from "../../support/cluster/swim-host.ts";

const alive = makeAliveMessage("m5");

/** Returns the local record of m5, at incarnation 5 and address 10.0.0.5:7946. */
function existingMember(state: NodeState): SwimMember {
  const { meta = noBytes, versions } = alive;
  const at = address("10.0.0.5:7946");
  return { name: "m5", address: at, meta, versions, incarnation: 5, state, changedAt: 0 };
}

const aboutPeer = { local: false, leaving: false, expired: false };
const aboutSelf = { local: true, leaving: false, expired: false };

describe("evaluateAliveMessage for a remote member", () => {
  test.for<{ state: NodeState; incarnation: number; verdict: string }>([
    { state: "alive", incarnation: 4, verdict: "ignore" },
    { state: "alive", incarnation: 5, verdict: "ignore" },
    { state: "alive", incarnation: 6, verdict: "accept" },
    { state: "suspect", incarnation: 5, verdict: "ignore" },
    { state: "suspect", incarnation: 6, verdict: "accept" },
    { state: "dead", incarnation: 5, verdict: "ignore" },
    { state: "dead", incarnation: 6, verdict: "accept" },
    { state: "left", incarnation: 5, verdict: "ignore" },
    { state: "left", incarnation: 6, verdict: "accept" },
  ])(
    "an alive message at incarnation $incarnation for a $state member at incarnation 5 yields $verdict",
    ({ state, incarnation, verdict }) => {
      expect(
        evaluateAliveMessage(
          { ...alive, incarnation },
          { ...aboutPeer, member: existingMember(state) },
        ),
      ).toBe(verdict);
    },
  );

  test.for([
    { incarnation: 0, verdict: "ignore" },
    { incarnation: 1, verdict: "add" },
  ])(
    "an alive message at incarnation $incarnation for an unknown member yields $verdict",
    ({ incarnation, verdict }) => {
      expect(
        evaluateAliveMessage({ ...alive, incarnation }, { ...aboutPeer, member: undefined }),
      ).toBe(verdict);
    },
  );

  test("treats the IPv4-mapped form as the same address", () => {
    const ip = toIpv4MappedIp(Uint8Array.of(10, 0, 0, 5));
    const verdicts = [5, 6].map((incarnation) =>
      evaluateAliveMessage(
        { ...alive, ip, incarnation },
        { ...aboutPeer, member: existingMember("alive") },
      ),
    );
    expect(verdicts).toEqual(["ignore", "accept"]);
  });

  const moved: Partial<AliveMessage>[] = [{ ip: Uint8Array.of(10, 0, 0, 6) }, { port: 7_947 }];
  test.for<{ state: NodeState; verdict: string }>([
    { state: "alive", verdict: "verify" },
    { state: "suspect", verdict: "verify" },
    { state: "dead", verdict: "verify" },
    { state: "left", verdict: "accept" },
  ])(
    "an alive message with a new address for a $state member yields $verdict",
    ({ state, verdict }) => {
      for (const change of moved) {
        for (const incarnation of [1, 5, 9]) {
          const actual = evaluateAliveMessage(
            { ...alive, ...change, incarnation },
            { ...aboutPeer, member: existingMember(state) },
          );
          expect(actual).toBe(verdict);
        }
      }
    },
  );
});

describe("evaluateAliveMessage for an expired member", () => {
  const context = { ...aboutPeer, expired: true };

  test.for<NodeState>(["dead", "left"])(
    "accepts any non-zero incarnation for an expired %s member",
    (state) => {
      for (const change of [{}, { ip: Uint8Array.of(10, 0, 0, 6) }]) {
        const old = { ...alive, ...change, incarnation: 1 };
        expect(evaluateAliveMessage(old, { ...context, member: existingMember(state) })).toBe(
          "accept",
        );
        const zeroIncarnation = { ...old, incarnation: 0 };
        expect(
          evaluateAliveMessage(zeroIncarnation, { ...context, member: existingMember(state) }),
        ).toBe("ignore");
      }
    },
  );
});

describe("evaluateAliveMessage for the local node", () => {
  test.for<{ change: Partial<AliveMessage>; verdict: string; why: string }>([
    { why: "older incarnation", change: { incarnation: 4, meta: text("x") }, verdict: "ignore" },
    { why: "identical to the local state", change: { incarnation: 5 }, verdict: "ignore" },
    { why: "different metadata", change: { incarnation: 5, meta: text("x") }, verdict: "refute" },
    { why: "missing metadata", change: { incarnation: 5, meta: undefined }, verdict: "refute" },
    {
      why: "different versions",
      change: { incarnation: 5, versions: Uint8Array.of(1, 5, 2, 2, 5, 4) },
      verdict: "refute",
    },
    { why: "newer incarnation", change: { incarnation: 6 }, verdict: "refute" },
    {
      why: "different address",
      change: { incarnation: 6, ip: Uint8Array.of(10, 0, 0, 6) },
      verdict: "conflict",
    },
  ])("an alive message about the local node ($why) yields $verdict", ({ change, verdict }) => {
    expect(
      evaluateAliveMessage(
        { ...alive, ...change },
        { ...aboutSelf, member: existingMember("alive") },
      ),
    ).toBe(verdict);
  });

  test("ignores alive messages about the local node once it is leaving", () => {
    const context = { ...aboutSelf, leaving: true, expired: true, member: existingMember("left") };
    expect(evaluateAliveMessage({ ...alive, incarnation: 9 }, context)).toBe("ignore");
  });
});

test.for<{ change: Partial<AliveMessage>; sound: boolean; why: string }>([
  { why: "message from a Serf agent", change: {}, sound: true },
  { why: "16-byte address", change: { ip: new Uint8Array(16) }, sound: true },
  { why: "no versions", change: { versions: noBytes }, sound: false },
  {
    why: "five version bytes",
    change: { versions: Uint8Array.of(1, 5, 2, 2, 5) },
    sound: false,
  },
  { why: "PMin 0", change: { versions: Uint8Array.of(0, 5, 2, 2, 5, 5) }, sound: false },
  { why: "PMax 0", change: { versions: Uint8Array.of(1, 0, 2, 2, 5, 5) }, sound: false },
  { why: "PMin above PMax", change: { versions: Uint8Array.of(3, 2, 2, 2, 5, 5) }, sound: false },
  { why: "no address", change: { ip: noBytes }, sound: false },
  { why: "5-byte address", change: { ip: new Uint8Array(5) }, sound: false },
  { why: "no name", change: { node: "" }, sound: false },
  { why: "512 bytes of metadata", change: { meta: new Uint8Array(512) }, sound: true },
  { why: "metadata larger than a packet", change: { meta: new Uint8Array(1_300) }, sound: false },
  { why: "name larger than a packet", change: { node: "n".repeat(2_000) }, sound: false },
])("isValidAliveMessage ($why) returns $sound", ({ change, sound }) => {
  expect(isValidAliveMessage({ ...alive, ...change })).toBe(sound);
});

describe("evaluateSuspectMessage", () => {
  test.for<{ state: NodeState; incarnation: number; verdict: string }>([
    { state: "alive", incarnation: 4, verdict: "ignore" },
    { state: "alive", incarnation: 5, verdict: "accept" },
    { state: "alive", incarnation: 6, verdict: "accept" },
    { state: "suspect", incarnation: 4, verdict: "ignore" },
    { state: "suspect", incarnation: 5, verdict: "confirm" },
    { state: "suspect", incarnation: 6, verdict: "confirm" },
    { state: "dead", incarnation: 6, verdict: "ignore" },
    { state: "left", incarnation: 6, verdict: "ignore" },
  ])(
    "a suspect message at incarnation $incarnation for a $state member at incarnation 5 yields $verdict",
    ({ state, incarnation, verdict }) => {
      const suspect = { kind: "suspect", node: "m5", incarnation, from: "x" } as const;
      expect(evaluateSuspectMessage(suspect, { ...aboutPeer, member: existingMember(state) })).toBe(
        verdict,
      );
    },
  );

  test("ignores a suspect message about an unknown member and refutes a current one about the local node", () => {
    const suspect = { kind: "suspect", node: "m5", incarnation: 5, from: "x" } as const;
    expect(evaluateSuspectMessage(suspect, { ...aboutPeer, member: undefined })).toBe("ignore");
    expect(evaluateSuspectMessage(suspect, { ...aboutSelf, member: existingMember("alive") })).toBe(
      "refute",
    );
    expect(
      evaluateSuspectMessage(
        { ...suspect, incarnation: 4 },
        { ...aboutSelf, member: existingMember("alive") },
      ),
    ).toBe("ignore");
    expect(
      evaluateSuspectMessage(suspect, {
        ...aboutSelf,
        leaving: true,
        member: existingMember("left"),
      }),
    ).toBe("ignore");
  });
});

describe("evaluateDeadMessage", () => {
  test.for<{ state: NodeState; incarnation: number; verdict: string }>([
    { state: "alive", incarnation: 4, verdict: "ignore" },
    { state: "alive", incarnation: 5, verdict: "accept" },
    { state: "suspect", incarnation: 5, verdict: "accept" },
    { state: "suspect", incarnation: 6, verdict: "accept" },
    { state: "dead", incarnation: 6, verdict: "ignore" },
    { state: "left", incarnation: 6, verdict: "ignore" },
  ])(
    "a dead message at incarnation $incarnation for a $state member at incarnation 5 yields $verdict",
    ({ state, incarnation, verdict }) => {
      const dead = { kind: "dead", node: "m5", incarnation, from: "x" } as const;
      expect(evaluateDeadMessage(dead, { ...aboutPeer, member: existingMember(state) })).toBe(
        verdict,
      );
    },
  );

  test("refutes a dead message about the local node from any sender, unless leaving", () => {
    for (const from of ["x", "m5"]) {
      const dead = { kind: "dead", node: "m5", incarnation: 5, from } as const;
      expect(evaluateDeadMessage(dead, { ...aboutSelf, member: existingMember("alive") })).toBe(
        "refute",
      );
      expect(
        evaluateDeadMessage(dead, { ...aboutSelf, leaving: true, member: existingMember("alive") }),
      ).toBe("accept");
    }
  });

  test("marks a member as left if it sent the dead message itself, and as dead otherwise", () => {
    const dead = { kind: "dead", node: "m5", incarnation: 5 } as const;
    expect(classifyDeadMessage({ ...dead, from: "m5" })).toBe("left");
    expect(classifyDeadMessage({ ...dead, from: "m6" })).toBe("dead");
  });
});

test.for([
  { own: 1, accused: 1, refuting: 2 },
  { own: 5, accused: 3, refuting: 6 },
  { own: 1, accused: 41, refuting: 42 },
  { own: 7, accused: 4_294_967_295, refuting: 4_294_967_295 },
])(
  "given an accusation at incarnation $accused and local incarnation $own, refutes with incarnation $refuting",
  ({ own, accused, refuting }) => {
    expect(getRefutationIncarnation(own, accused)).toBe(refuting);
  },
);

test("stockVersions matches the version vector of a default Serf agent", () => {
  expect([...stockVersions]).toEqual([1, 5, 2, 2, 5, 5]);
});
