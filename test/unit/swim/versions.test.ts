import { expect, test } from "vitest";
import { findVersionMismatch, type NodeProtocolVersions } from "../../../src/swim/push-pull.ts";
import type { NodeState } from "../../../src/wire/swim-messages.ts";

function member(
  name: string,
  versions: number[],
  state: NodeState = "alive",
): NodeProtocolVersions {
  return { name, state, versions: Uint8Array.from(versions) };
}

const stock = [1, 5, 2, 2, 5, 5];
const localMembers = [member("us", stock)];

test.for<{ why: string; remote: NodeProtocolVersions[]; found: string | undefined }>([
  { why: "Serf agents", remote: [member("a", stock), member("b", stock)], found: undefined },
  { why: "an older agent", remote: [member("a", [1, 5, 2, 2, 5, 4])], found: undefined },
  {
    why: "a member with an unsupported protocol version",
    remote: [member("a", [6, 9, 9, 2, 5, 5])],
    found: "Node 'a' protocol version (9) is incompatible: [6, 5]",
  },
  {
    why: "a member with an unsupported delegate version",
    remote: [member("a", [1, 5, 2, 2, 7, 7])],
    found: "Node 'a' delegate protocol version (7) is incompatible: [2, 5]",
  },
  {
    why: "a left member without versions, which is still checked",
    remote: [member("a", stock), member("gone", [], "left")],
    found: "Node 'gone' protocol version (0) is incompatible: [1, 5]",
  },
  {
    why: "a dead member, whose version range is ignored",
    remote: [member("gone", [2, 2, 2, 5, 5, 5], "dead")],
    found: undefined,
  },
  {
    why: "an alive member whose range excludes the local version",
    remote: [member("a", [3, 5, 3, 2, 5, 5])],
    found: "Node 'us' protocol version (2) is incompatible: [3, 5]",
  },
])("findVersionMismatch checks protocol compatibility given $why", ({ remote, found }) => {
  expect(findVersionMismatch(localMembers, remote)).toBe(found);
});
