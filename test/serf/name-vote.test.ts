import { describe, expect, test } from "vitest";
import {
  countConflictVotes,
  decideNameConflict,
  winsNameConflictTie,
} from "../../src/serf/name-conflict-resolver.js";
import { address } from "../support/swim-host.js";

const ours = address("10.0.0.1:7946");
const theirs = address("10.0.0.2:7946");
const mappedAddress = {
  ip: Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 10, 0, 0, 1),
  port: 7946,
};

describe("name conflict vote", () => {
  test.for<{ younger: boolean; ours: number; theirs: number; other: number; verdict: string }>([
    { younger: true, ours: 0, theirs: 0, other: 0, verdict: "stop" },
    { younger: false, ours: 0, theirs: 0, other: 0, verdict: "stay" },
    { younger: true, ours: 1, theirs: 0, other: 0, verdict: "stay" },
    { younger: false, ours: 0, theirs: 1, other: 0, verdict: "stop" },
    { younger: true, ours: 1, theirs: 1, other: 0, verdict: "stop" },
    { younger: false, ours: 1, theirs: 1, other: 0, verdict: "tie" },
    { younger: false, ours: 2, theirs: 1, other: 0, verdict: "stay" },
    { younger: false, ours: 2, theirs: 1, other: 1, verdict: "stop" },
    { younger: false, ours: 2, theirs: 2, other: 1, verdict: "tie" },
    { younger: false, ours: 2, theirs: 3, other: 0, verdict: "stop" },
  ])(
    "resolves a name conflict as $verdict with $ours votes for the local node, $theirs against and $other unknown (local node is newer: $younger)",
    (row) => {
      const responses = row.ours + row.theirs + row.other;
      expect(
        decideNameConflict({ ours: row.ours, theirs: row.theirs, responses }, row.younger),
      ).toBe(row.verdict);
    },
  );

  test("counts both IPv4 encodings as one address, and includes unknown votes in the total", () => {
    const votes = [ours, mappedAddress, theirs, undefined, address("10.0.0.1:7947")].map(
      (reported, index) => ({ from: `m${index}`, address: reported }),
    );
    expect(countConflictVotes(votes, { ours, theirs })).toEqual({
      responses: 5,
      ours: 2,
      theirs: 1,
    });
  });

  test("breaks a tied name conflict vote so that exactly one node keeps the name", () => {
    for (const text of ["10.0.0.2:7946", "9.0.0.1:7946", "10.0.0.1:7947", "10.0.0.1:80"]) {
      const other = address(text);
      expect(winsNameConflictTie({ ours, theirs: other })).not.toBe(
        winsNameConflictTie({ ours: other, theirs: ours }),
      );
    }
  });
});
