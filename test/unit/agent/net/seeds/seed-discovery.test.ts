import { expect, test } from "vitest";
import { resolveJoinTargets } from "../../../../../src/agent/net/seeds/join-targets.ts";
import { resolveRetryJoinEntry } from "../../../../../src/agent/net/seeds/seed-discovery.ts";
import { formatAddress } from "../../../../../src/base/cluster/address.ts";

async function resolveEntry(entry: string): Promise<string[]> {
  return (await resolveRetryJoinEntry(entry, 7)).map(formatAddress);
}

test.for([
  { is: "one address per line", entry: "exec=printf '10.0.0.1\\n10.0.0.2:8\\n'", addresses: 2 },
  { is: "empty output", entry: "exec=true", addresses: 0 },
  {
    is: "with warnings on stderr",
    entry: "exec=echo hm >&2; echo 10.0.0.1, 2>&1 | tr -d ,",
    addresses: 1,
  },
])("parses the addresses that a seed command prints: $is", async ({ addresses, entry }) => {
  expect(await resolveEntry(entry)).toEqual(["10.0.0.1:7", "10.0.0.2:8"].slice(0, addresses));
});

test.for([
  {
    entry: "exec=echo 10.0.0.1; echo no credentials >&2; exit 3",
    fault: "exit status 3: no credentials",
  },
  { entry: "exec=kill -9 $$", fault: "SIGKILL" },
  { entry: "exec=echo a:b:c", fault: "too many colons in address" },
])("rejects a failing seed command with: $fault", async ({ entry, fault }) => {
  await expect(resolveEntry(entry)).rejects.toThrow(fault);
});

test("rejects an exec= seed command in join addresses that come from a client", async () => {
  const { failures, targets } = await resolveJoinTargets(["exec=echo 10.0.0.1"], 7);
  expect(targets).toEqual([]);
  expect(failures[0]).toContain(
    "exec= addresses are only supported by the agent's -retry-join option",
  );
});
