import { expect, test } from "vitest";
import {
  isAmbiguousUid,
  isInRootlessPodman,
} from "../../../../src/system/processes/user-namespace.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const whole = "         0          0 4294967295\n";
const rootless = "         0       1000          1\n         1     100000      65536\n";

test.for([
  { uid: 65_534, overflow: "65534", map: rootless, isAmbiguous: true },
  { uid: 65_534, overflow: "65534", map: whole, isAmbiguous: false },
  { uid: 65_534, overflow: "65534", map: "0 0 1000\n1000 1000 4294966295\n", isAmbiguous: false },
  { uid: 65_534, overflow: "65534", map: undefined, isAmbiguous: false },
  { uid: 1_000, overflow: "65534", map: rootless, isAmbiguous: false },
  { uid: 1_000, overflow: "1000", map: rootless, isAmbiguous: true },
  { uid: 65_534, overflow: undefined, map: rootless, isAmbiguous: true },
])(
  "returns $isAmbiguous for user $uid with the overflow user $overflow and the map $map",
  ({ isAmbiguous, map, overflow, uid }) => {
    const root = tempDir({
      ...(overflow !== undefined && { "proc/sys/kernel/overflowuid": `${overflow}\n` }),
      ...(map !== undefined && { "proc/self/uid_map": map }),
    });
    expect(isAmbiguousUid(uid, root)).toBe(isAmbiguous);
  },
);

test.for([
  { hasMarker: true, container: undefined, map: rootless, expected: true },
  { hasMarker: false, container: "podman", map: rootless, expected: true },
  { hasMarker: true, container: "podman", map: whole, expected: false },
  { hasMarker: false, container: "lxc", map: rootless, expected: false },
])(
  "isInRootlessPodman is $expected with marker $hasMarker, container=$container and the map $map",
  ({ container, expected, hasMarker, map }) => {
    const root = tempDir({
      "proc/self/uid_map": map,
      ...(hasMarker && { "run/.containerenv": "" }),
    });
    expect(isInRootlessPodman(root, { container })).toBe(expected);
  },
);
