import { describe, expect, test } from "vitest";
import {
  countConflictVotes,
  decideNameConflict,
  winsNameConflictTie,
} from "../../../src/serf/name-conflict-resolver.ts";
import { address } from "../../support/cluster/swim-host.ts";

const local = address("10.0.0.1:7946");
const remote = address("10.0.0.2:7946");
const mappedAddress = {
  ip: Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 10, 0, 0, 1),
  port: 7946,
};

describe("name conflict vote", () => {
  test.for<{ younger: boolean; local: number; remote: number; other: number; verdict: string }>([
    { younger: true, local: 0, remote: 0, other: 0, verdict: "stop" },
    { younger: false, local: 0, remote: 0, other: 0, verdict: "stay" },
    { younger: true, local: 1, remote: 0, other: 0, verdict: "stay" },
    { younger: false, local: 0, remote: 1, other: 0, verdict: "stop" },
    { younger: true, local: 1, remote: 1, other: 0, verdict: "stop" },
    { younger: false, local: 1, remote: 1, other: 0, verdict: "tie" },
    { younger: false, local: 2, remote: 1, other: 0, verdict: "stay" },
    { younger: false, local: 2, remote: 1, other: 1, verdict: "stop" },
    { younger: false, local: 2, remote: 2, other: 1, verdict: "tie" },
    { younger: false, local: 2, remote: 3, other: 0, verdict: "stop" },
  ])(
    "resolves a name conflict as $verdict with $local votes for the local node, $remote against and $other unknown (local node is newer: $younger)",
    (row) => {
      const responses = row.local + row.remote + row.other;
      expect(
        decideNameConflict({ local: row.local, remote: row.remote, responses }, row.younger),
      ).toBe(row.verdict);
    },
  );

  test("counts both IPv4 encodings as one address, and includes unknown votes in the total", () => {
    const votes = [local, mappedAddress, remote, undefined, address("10.0.0.1:7947")].map(
      (reported, index) => ({ from: `m${index}`, address: reported }),
    );
    expect(countConflictVotes(votes, { local, remote })).toEqual({
      responses: 5,
      local: 2,
      remote: 1,
    });
  });

  test("breaks a tied name conflict vote so that exactly one node keeps the name", () => {
    for (const text of ["10.0.0.2:7946", "9.0.0.1:7946", "10.0.0.1:7947", "10.0.0.1:80"]) {
      const other = address(text);
      expect(winsNameConflictTie({ local, remote: other })).not.toBe(
        winsNameConflictTie({ local: other, remote: local }),
      );
    }
  });
});
