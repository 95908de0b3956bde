import { expect, test, vi } from "vitest";
import { emptySnapshot, SerfCluster } from "../../support/cluster/serf-cluster.ts";

test.for(["seed", "snapshot member"])(
  "reaching its own address is not reported while a slow %s is being tried",
  (role) => {
    for (let seed = 1; seed <= 4; seed += 1) {
      const cluster = new SerfCluster({ seed });
      const web = cluster.add("web");
      cluster.pause(web);
      const snapshot = { ...emptySnapshot, alive: new Map([["web", web.address]]) };
      const lb = cluster.add("lb", role === "seed" ? {} : { snapshot });
      const sizes: number[] = [];
      cluster.joinSeeds(lb, role === "seed" ? [lb, web] : [lb], () =>
        sizes.push(lb.serf.memberCount),
      );
      cluster.run(5_000);
      cluster.resume(web);
      cluster.run(100);
      expect(sizes[0]).toBe(2);
    }
  },
);

test.for([
  { others: 0, how: "kill", after: 0, within: 1 },
  { others: 2, how: "kill", after: 1, within: 100 },
  { others: 2, how: "crash", after: 10_000, within: 10_500 },
  { others: 40, how: "crash", after: 10_000, within: 20_000 },
] as const)(
  "a first node with $others other seeds down by $how starts within $within ms",
  ({ others, how, after, within }) => {
    const cluster = new SerfCluster();
    const seeds = Array.from({ length: others }, (_, index) => cluster.add(`seed${index}`));
    for (const seed of seeds) cluster[how](seed);
    const first = cluster.add("first");
    const onContact = vi.fn(() => cluster.now);
    cluster.joinSeeds(first, [first, ...seeds], onContact);
    cluster.run(within + 1);
    expect(onContact.mock.results[0]?.value).toBeGreaterThanOrEqual(after);
  },
);
