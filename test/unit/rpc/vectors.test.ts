import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import type { KeyReport } from "../../../src/base/cluster/key-report.ts";
import type { Member } from "../../../src/base/cluster/member.ts";
import { runCommandLine } from "../../../src/cli/main.ts";
import type { RpcCoordinate, RpcQueryRecord, RpcStats } from "../../../src/rpc/api.ts";
import { MsgpackStreamReader, packMsgpackValues } from "../../../src/rpc/framing.ts";
import vectors from "../../fixtures/vectors/rpc.json" with { type: "json" };
import { FakeTerminal } from "../../support/cli/fake-terminal.ts";
import type { ScriptedApi } from "../../support/rpc/scripted-api.ts";
import { TestRpcServer } from "../../support/rpc/test-server.ts";

interface Vector {
  readonly command: string;
  readonly exchange: readonly { readonly from: string; readonly hex: string }[];
}

const allVectors: readonly Vector[] = vectors.v0_9_4;

function decodeValues(hex: string): unknown[] {
  const reader = new MsgpackStreamReader(1_000_000);
  reader.feed(Buffer.from(hex, "hex"));
  const values: unknown[] = [];
  for (let item = reader.next(); item !== undefined; item = reader.next()) values.push(item.value);
  return values;
}

/** Starts a fake agent that replays the recorded responses and captures what the client sends. */
async function replay(vector: Vector): Promise<{ port: number; received: () => string }> {
  let received = "";
  const runReplay = async (socket: Socket): Promise<void> => {
    let expectedHex = "";
    for (const { from, hex } of vector.exchange) {
      if (from === "agent") {
        socket.write(Buffer.from(hex, "hex"));
        continue;
      }
      expectedHex += hex;
      while (received.length < expectedHex.length) {
        const [chunk] = (await once(socket, "data")) as [Buffer];
        received += chunk.toString("hex");
      }
    }
    // Close on any request beyond the recording, which would otherwise wait for its timeout.
    socket.once("data", () => socket.end());
  };
  const server = createServer((socket) => void runReplay(socket));
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => void server.close());
  const address = server.address() as { port: number };
  return { port: address.port, received: () => received };
}

function getClientHex(vector: Vector): string {
  return vector.exchange
    .filter(({ from }) => from === "client")
    .map(({ hex }) => hex)
    .join("");
}

/** The recorded commands that are expected to fail. */
const failingCommands = /^serf (rtt r1 zz|keys -remove MDEyMzQ1Njc4OWFiY2RlRg==)$/;

/**
 * The one deliberate difference: reachability lists the members with `members-filtered` and an empty
 * filter, because only that command can carry `IgnorePool`.
 */
function withKnownDifference(vector: Vector): Vector {
  if (vector.command !== "serf reachability") return vector;
  const plain = "a76d656d62657273a353657102";
  const filtered =
    "b06d656d626572732d66696c7465726564a353657102" +
    "84aa49676e6f7265506f6f6cc3a44e616d65a0a6537461747573a0a45461677380";
  const exchange = vector.exchange.map((part) => ({
    ...part,
    hex: part.hex.replace(plain, filtered),
  }));
  return { ...vector, exchange };
}

test.for(allVectors.map(withKnownDifference))(
  "the CLI sends the same bytes as Serf for '$command'",
  async (vector) => {
    const agent = await replay(vector);
    const terminal = new FakeTerminal({ SERF_RPC_ADDR: `127.0.0.1:${agent.port}` });
    const code = await runCommandLine(vector.command.split(" ").slice(1), terminal);
    const expected = failingCommands.test(vector.command) ? 1 : 0;
    // Serf's reachability command sends nil for the tag filter, whereas its query command sends an
    // empty map.
    const sent = [agent.received(), getClientHex(vector)].map((hex) =>
      hex.replaceAll("5461677380", "54616773c0"),
    );
    expect({ code, sent: sent[0] }).toEqual({ code: expected, sent: sent[1] });
  },
);

test.for(allVectors)(
  "the server sends the same response as Serf for '$command'",
  async (vector) => {
    const fixture = await TestRpcServer.start();
    const sent = vector.exchange.flatMap(({ from, hex }) =>
      from === "client" ? decodeValues(hex) : [],
    );
    const responseHex = vector.exchange.at(-1)?.hex as string;
    const [, body] = decodeValues(responseHex) as [unknown, Map<string, unknown> | undefined];
    for (const { from, hex } of vector.exchange) {
      if (from === "agent") configureApi(fixture.api, decodeValues(hex), sent);
    }
    const client = await fixture.client();
    for (const { from, hex } of vector.exchange) {
      if (from === "client") client.write(Buffer.from(hex, "hex"));
      else await client.read(decodeValues(hex).length);
    }
    const expected = vector.exchange.filter(({ from }) => from === "agent").map(({ hex }) => hex);
    // Serf sends its stats sections in random order.
    if (body?.has("agent")) expect(decodeValues(client.bytes.toString("hex")).at(-1)).toEqual(body);
    else expect(client.bytes.toString("hex")).toBe(expected.join(""));
  },
);

/**
 * Configures `api` with the state that the recorded agent must have had to respond with `values`.
 */
function configureApi(
  api: ScriptedApi,
  values: readonly unknown[],
  sent: readonly unknown[],
): void {
  for (const value of values as readonly ReadonlyMap<string, unknown>[]) {
    if (value.has("Members")) api.memberList = (value.get("Members") as unknown[]).map(toMember);
    if (value.has("Num")) api.joinResult = { contacted: value.get("Num") as number, error: "" };
    if (value.has("agent")) api.statsSections = value as unknown as RpcStats;
    if (value.has("Type")) api.replies = [...api.replies, toQueryRecord(value)];
    if (value.has("NumResp")) api.report = toKeyReport(value, values[0]);
    if (value.has("Ok")) {
      const nodes = sent.filter((map) => map instanceof Map && map.has("Node"));
      const node = (nodes[api.coordinates.size] as ReadonlyMap<string, string>).get("Node");
      const coordinate = toCoordinate(value);
      if (coordinate !== undefined) api.coordinates.set(node as string, coordinate);
    }
  }
}

function toQueryRecord(map: ReadonlyMap<string, unknown>): RpcQueryRecord {
  const [kind, from] = [map.get("Type"), map.get("From") as string];
  if (kind === "done") return { kind };
  if (kind === "ack") return { kind, from };
  return { kind: "response", from, payload: map.get("Payload") as Uint8Array };
}

function toKeyReport(map: ReadonlyMap<string, unknown>, header: unknown): KeyReport {
  const error = (header as ReadonlyMap<string, string>).get("Error");
  return {
    messages: map.get("Messages") as Map<string, string>,
    keys: (map.get("Keys") ?? new Map()) as Map<string, number>,
    numNodes: map.get("NumNodes") as number,
    numResponses: map.get("NumResp") as number,
    numErrors: map.get("NumErr") as number,
    error: error === "" ? undefined : error,
  };
}

function toCoordinate(map: ReadonlyMap<string, unknown>): RpcCoordinate | undefined {
  const fields = map.get("Coord") as ReadonlyMap<string, number>;
  if (map.get("Ok") === false) return undefined;
  return {
    adjustment: fields.get("Adjustment") as number,
    error: fields.get("Error") as number,
    height: fields.get("Height") as number,
    vec: fields.get("Vec") as unknown as number[],
  };
}

function toMember(value: unknown): Member {
  const map = value as Map<string, unknown>;
  const readVersionRange = (name: string) => ({
    min: map.get(`${name}Min`) as number,
    max: map.get(`${name}Max`) as number,
    current: map.get(`${name}Cur`) as number,
  });
  return {
    name: map.get("Name") as string,
    address: { ip: map.get("Addr") as Uint8Array, port: map.get("Port") as number },
    tags: map.get("Tags") as Map<string, string>,
    status: map.get("Status") as Member["status"],
    protocol: readVersionRange("Protocol"),
    delegate: readVersionRange("Delegate"),
  };
}

test.for(allVectors)(
  "re-encodes the recorded values of '$command' byte for byte",
  ({ exchange }) => {
    for (const { hex } of exchange) {
      // msgpackr would encode a whole-number float as an integer, which is why that response is
      // encoded manually.
      if (hex.includes("cb0000000000000000")) continue;
      expect(packMsgpackValues(...decodeValues(hex)).toString("hex")).toBe(hex);
    }
  },
);

test.for(vectors.head as readonly Vector[])(
  "Serf HEAD and 0.9.4 exchange the same values for '$command'",
  ({ command, exchange }) => {
    const older = allVectors.find((candidate) => candidate.command === command) as Vector;
    // Compare case-insensitively, because the capitalisation of error messages changed.
    const read = (vector: { readonly exchange: Vector["exchange"] }): string =>
      vector.exchange
        .flatMap(({ hex }) => decodeValues(hex).map(toSortedString))
        .join("\n")
        .toLowerCase();
    expect(read({ exchange })).toBe(read(older));
  },
);

function toSortedString(value: unknown): string {
  if (!(value instanceof Map)) return JSON.stringify(value);
  const pairs = [...value].map(([key, item]) => `${String(key)}: ${toSortedString(item)}`);
  return `{${pairs.sort().join(", ")}}`;
}
