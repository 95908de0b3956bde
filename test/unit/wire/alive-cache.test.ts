import { isDeepStrictEqual } from "node:util";
import { describe, expect, test } from "vitest";
import { packCompound } from "../../../src/wire/compound.ts";
import { decodePacket, encodePacketMessage } from "../../../src/wire/packet.ts";
import type { AliveMessage } from "../../../src/wire/swim-messages.ts";

function createAlive(index: number): AliveMessage {
  return {
    kind: "alive",
    node: `member-${index}`,
    incarnation: index + 1,
    ip: Uint8Array.of(10, index >> 16, (index >> 8) & 0xff, index & 0xff),
    port: 7_946,
    meta: Uint8Array.of(255, index & 0xff),
    versions: Uint8Array.of(1, 5, 2, 2, 5, 4),
  };
}

function decodeFrames(...frames: Uint8Array[]): unknown[] {
  const { errors, messages } = decodePacket(packCompound(frames));
  expect(errors).toEqual([]);
  return messages;
}

const nackFrame = encodePacketMessage({ kind: "nack", seq: 1 });

describe("alive message cache", () => {
  test("reuses the decoded message and the frame for a repeated alive message", () => {
    const frame = encodePacketMessage(createAlive(1));
    const [first] = decodeFrames(frame, nackFrame);
    const [, again] = decodeFrames(nackFrame, frame);
    expect(again).toBe(first);
    expect(again).toEqual(createAlive(1));
    expect(encodePacketMessage(createAlive(1))).toBe(encodePacketMessage(createAlive(1)));
  });

  test("misses the cache if any byte differs", () => {
    const frame = encodePacketMessage(createAlive(2));
    const [first] = decodeFrames(frame, nackFrame);
    const before = structuredClone(first);
    for (let index = 1; index < frame.length; index += 1) {
      const changed = Uint8Array.from(frame);
      changed[index] = (changed[index] as number) ^ 1;
      expect(decodePacket(packCompound([changed, nackFrame])).messages[0]).not.toBe(first);
    }
    expect(decodeFrames(frame, nackFrame)[0]).toEqual(before);
  });

  test("decodes correctly when there are more messages than the cache holds", () => {
    for (let round = 0; round < 2; round += 1) {
      for (let index = 0; index < 5_000; index += 1) {
        const [found] = decodePacket(
          packCompound([encodePacketMessage(createAlive(index)), nackFrame]),
        ).messages;
        if (!isDeepStrictEqual(found, createAlive(index)))
          expect(found).toEqual(createAlive(index));
      }
    }
  });
});
