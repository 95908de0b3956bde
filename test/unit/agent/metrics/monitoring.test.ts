import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { commandRegistry } from "../../../../src/cli/registry.ts";
import type { HandlerStatus } from "../../../../src/observe/handler-run.ts";
import { SerfCluster } from "../../../support/cluster/serf-cluster.ts";
import { balancerStatus } from "../../../support/lb/balancer-status.ts";
import { ScrapedMember } from "../../../support/metrics/prometheus-source.ts";
import { tempDir } from "../../../support/temp-dir.ts";

function readMonitoringFile(file: string): string {
  return readFileSync(new URL(`../../../../docker/monitoring/${file}`, import.meta.url), "utf8");
}

const handler: HandlerStatus = {
  script: "h",
  filters: ["*"],
  kind: "event",
  retries: true,
  running: null,
  waiting: 0,
  resting: null,
  counts: { runs: 0, failures: 0, timeouts: 0, retries: 0, givenUp: 0 },
  times: { sumMillis: 0, buckets: [] },
  lastRun: null,
  lastSuccessAt: null,
  seen: null,
};

/**
 * Creates a member with a balancer, a handler and an HTTP server, so that their metrics are
 * exported.
 */
function createFullMember(): ScrapedMember {
  const balancers = [balancerStatus()];
  const member = new ScrapedMember(new SerfCluster(), "a", {
    lbComponent: {
      status: {
        at: "",
        keeper: null,
        self: "a",
        joined: true,
        virtualIp: null,
        balancers,
      },
    },
    handlerStates: () => [handler],
    http: { stats: { connections: 0, streams: 0, streamsCut: 0, answers: { "2xx": 0 } } },
  });
  const run = { run: 1, event: "state", nodes: [], count: 0, took: 1 } as const;
  member.chronicle.record({ kind: "handler", script: "h", ...run });
  return member;
}

interface Selector {
  readonly metric: string;
  /** Label matchers, excluding `instance` and `job`, which Prometheus adds. */
  readonly matchers: readonly { readonly label: string; readonly value: RegExp }[];
}

/** Extracts the PromQL selectors for gossipd metrics from `text`. */
function extractSelectors(text: string): readonly Selector[] {
  const found = text.matchAll(/\b((?:gossipd|process)_[a-z_]+)(?:\{([^{}]*)\})?/g);
  return Array.from(found, ([, metric = "", labelText = ""]) => {
    const matchers = Array.from(
      labelText.replaceAll('\\"', '"').matchAll(/(\w+)=(~?)"([^"]*)"/g),
      ([, label = "", isPattern, value = ""]) => ({
        label,
        value: new RegExp(`^(?:${isPattern === "" ? value.replace(/[^\w ]/g, "\\$&") : value})$`),
      }),
    ).filter(({ label }) => !["instance", "job"].includes(label));
    return { metric, matchers };
  });
}

function isExported(scrape: ReadonlyMap<string, number>, { matchers, metric }: Selector): boolean {
  return [...scrape.keys()].some((sample) => {
    const [name = "", labelText = ""] = sample.split(/[{}]/);
    const labels = new Map(
      Array.from(labelText.matchAll(/(\w+)="([^"]*)"/g), ([, label, value]) => [label, value]),
    );
    return (
      name === metric && matchers.every(({ label, value }) => value.test(labels.get(label) ?? ""))
    );
  });
}

test.for(["dashboard.json", "alerts.yml"])(
  "references only exported metrics in %s",
  async (file) => {
    const scrape = await createFullMember().scrape();
    const selectors = extractSelectors(readMonitoringFile(file));
    expect(selectors.length).toBeGreaterThan(20);
    const unknown = selectors.filter((selector) => !isExported(scrape, selector));
    expect(unknown.map(({ metric, matchers }) => `${metric} ${JSON.stringify(matchers)}`)).toEqual(
      [],
    );
  },
);

test("has a test case for every alert", () => {
  const alerts = Array.from(
    readMonitoringFile("alerts.yml").matchAll(/alert: (\w+)/g),
    ([, name]) => name,
  );
  const tests = readMonitoringFile("alerts.test.yml");
  expect(alerts.length).toBeGreaterThan(20);
  expect(alerts.filter((name) => !new RegExp(`\\b${name}\\b`).test(tests))).toEqual([]);
});

test.for(["alerts.yml", "dashboard.json"])(
  "mentions only existing gossipd commands in %s",
  (file) => {
    const mentioned = Array.from(
      readMonitoringFile(file).matchAll(/\bgossipd ([a-z][a-z-]+)/g),
      ([, name]) => name,
    );
    const known = new Set<string | undefined>(commandRegistry.map(({ name }) => name));
    expect(mentioned.length).toBeGreaterThan(1);
    expect(mentioned.filter((name) => !known.has(name))).toEqual([]);
  },
);

test("generates valid scrape targets for any member names and tags", () => {
  const targets = join(tempDir(), "targets.json");
  const input = `a\t10.0.0.1\tweb\trole=web\nx","y"\t2001:db8::1\t\t"]}\n`;
  const script = fileURLToPath(
    new URL("../../../../docker/monitoring/targets.sh", import.meta.url),
  );
  execFileSync(script, { input, env: { ...process.env, TARGETS: targets } });
  expect(JSON.parse(readFileSync(targets, "utf8"))).toEqual([
    { targets: ["10.0.0.1:7380", "[2001:db8::1]:7380"] },
  ]);
  execFileSync(script, { input: "", env: { ...process.env, TARGETS: targets } });
  expect(JSON.parse(readFileSync(targets, "utf8"))).toEqual([{ targets: [] }]);
});

test("gives dashboard panels unique IDs and non-overlapping positions", () => {
  const { panels } = JSON.parse(readMonitoringFile("dashboard.json")) as {
    panels: readonly {
      readonly id: number;
      readonly gridPos: {
        readonly h: number;
        readonly w: number;
        readonly x: number;
        readonly y: number;
      };
    }[];
  };
  expect(new Set(panels.map(({ id }) => id)).size).toBe(panels.length);
  const cells = panels.flatMap(({ gridPos: { h, w, x, y } }) =>
    Array.from({ length: h * w }, (_, index) => `${x + (index % w)} ${y + Math.floor(index / w)}`),
  );
  expect(new Set(cells).size).toBe(cells.length);
});
