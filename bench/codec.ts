import { Packr } from "msgpackr";
import { decodePacket, encodePacketMessage } from "../src/wire/packet.ts";
import type { PacketMessage } from "../src/wire/swim-messages.ts";
import { measureInterleaved, printRatios } from "./measure.ts";

const ip = Buffer.from([192, 168, 0, 200]);

const messages: Record<string, PacketMessage> = {
  ping: {
    kind: "ping",
    seq: 42,
    node: "web-7f9c",
    sourceIp: ip,
    sourcePort: 7946,
    sourceNode: "balancer-1",
  },
  alive: {
    kind: "alive",
    node: "web-7f9c",
    incarnation: 3,
    ip,
    port: 7946,
    meta: Buffer.from("ff82a4726f6c65a3776562a4706f7274a438303830", "hex"),
    versions: Buffer.from("010502020505", "hex"),
  },
  suspect: { kind: "suspect", node: "web-7f9c", incarnation: 3, from: "balancer-1" },
};

/** Converts a message to the plain object that msgpackr encodes. */
function toPlainObject(message: PacketMessage): Record<string, unknown> {
  return Object.fromEntries(Object.entries(message).filter(([name]) => name !== "kind"));
}

const packr = new Packr({
  useRecords: false,
  variableMapSize: true,
  encodeUndefinedAsNil: true,
});

/** Returns the mean duration of `run` in nanoseconds. */
function measureCall(run: () => unknown): number {
  const calls = 20_000;
  const start = process.hrtime.bigint();
  for (let call = 0; call < calls; call += 1) run();
  return Number(process.hrtime.bigint() - start) / calls;
}

/** Compares the gossip codec with msgpackr on the most frequent message types. */
export async function benchCodec(): Promise<void> {
  for (const [name, message] of Object.entries(messages)) {
    const object = toPlainObject(message);
    const gossipdBytes = encodePacketMessage(message);
    const msgpackrBytes = packr.pack(object);
    const encode = await measureInterleaved(15, {
      gossipd: () => measureCall(() => encodePacketMessage(message)),
      msgpackr: () => measureCall(() => packr.pack(object)),
    });
    printRatios(`encode ${name} (${gossipdBytes.length} bytes)`, "ns", encode, "msgpackr");
    const decode = await measureInterleaved(15, {
      gossipd: () => measureCall(() => decodePacket(gossipdBytes)),
      msgpackr: () => measureCall(() => packr.unpack(msgpackrBytes)),
    });
    printRatios(`decode ${name}`, "ns", decode, "msgpackr");
  }
}
