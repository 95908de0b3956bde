import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent, waitForMemberStatuses } from "../../support/agent/agents.ts";
import { freshNet } from "../../support/harness/loopback.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { Prometheus } from "../../support/metrics/prometheus.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const ip = freshNet();
const missing = missingPrograms("prometheus", "promtool");
const monitoringDirectory = fileURLToPath(new URL("../../../docker/monitoring/", import.meta.url));

function httpAddress(host: number): string {
  return `${ip(host)}:7380`;
}

function promtool(args: readonly string[], input = ""): { status: number | null; output: string } {
  const { status, stderr, stdout } = spawnSync("promtool", args, {
    cwd: monitoringDirectory,
    input,
    encoding: "utf8",
  });
  return { status, output: stdout + stderr };
}

/** Alerts that may legitimately fire when several suites share few CPUs. */
const loadDependentAlerts = /^Gossipd(EventLoopSlow|Stalled|Unhealthy|WronglySuspected) /;

/** Returns the shipped alert rules with every `for` duration shortened to 1 s. */
function readFastRules(): string {
  return readFileSync(join(monitoringDirectory, "alerts.yml"), "utf8").replace(
    /\bfor: \w+/g,
    "for: 1s",
  );
}

/** Returns every query in the dashboard, with the variables set to match all agents. */
function dashboardExpressions(): readonly string[] {
  const { panels } = JSON.parse(
    readFileSync(join(monitoringDirectory, "dashboard.json"), "utf8"),
  ) as {
    readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[];
  };
  return panels
    .flatMap(({ targets = [] }) => targets.map(({ expr }) => expr))
    .map((expr) => expr.replaceAll("$job", "gossipd").replaceAll("$instance", ".*"));
}

describe.skipIf(missing.length > 0)(`Prometheus (missing: ${missing.join(", ")})`, () => {
  const workDirectory = createTempDir("prometheus-test");
  const agents: Agent[] = [];
  let prometheus: Prometheus;

  beforeAll(async () => {
    const proxy = join(workDirectory, "proxy.cfg");
    writeFileSync(proxy, "# gossipd begin\n# gossipd end\n");
    const balancer = {
      name: "edge",
      kind: "command",
      config: proxy,
      reload: ["true"],
      line: "server %n %h",
      // Nothing listens on the port, so a health check would report an outage.
      pools: [{ members: "role=web", port: 80, include_self: true, probe: false }],
    };
    const config = join(workDirectory, "agent.json");
    const section = { state_dir: join(workDirectory, "state"), balancers: [balancer] };
    writeFileSync(config, JSON.stringify({ load_balancer: section }));
    const extraArgs: Readonly<Record<string, readonly string[]>> = {
      a: [`-config-file=${config}`, "-event-handler=member-join=false", "-tag=role=web"],
      b: [`-join=${ip(1)}`],
      c: [`-join=${ip(1)}`],
    };
    for (const [index, name] of ["a", "b", "c"].entries()) {
      const args = [
        "-profile=local",
        `-http-addr=${httpAddress(index + 1)}`,
        ...(extraArgs[name] ?? []),
      ];
      agents.push(await Agent.start({ kind: "gossipd", name, ip: ip(index + 1), args }));
    }
    await waitForMemberStatuses(agents, { a: "alive", b: "alive", c: "alive" });
    prometheus = await Prometheus.start({
      address: `${ip(9)}:9090`,
      targets: [httpAddress(1), httpAddress(2), httpAddress(3)],
      rules: readFastRules(),
    });
  });

  afterAll(async () => {
    await prometheus?.stop();
    await Promise.all(agents.map((agent) => agent.end()));
    removeTempDir(workDirectory);
  });

  test("promtool accepts the shipped rules, rule tests and config", () => {
    expect(promtool(["check", "rules", "--lint=all", "alerts.yml"])).toMatchObject({ status: 0 });
    const tested = promtool(["test", "rules", "alerts.test.yml"]);
    expect(tested, tested.output).toMatchObject({ status: 0 });
    expect(promtool(["check", "config", "prometheus.yml"])).toMatchObject({ status: 0 });
  });

  test("promtool accepts the output of /metrics", async () => {
    const response = await fetch(`http://${httpAddress(1)}/metrics`);
    expect(response.headers.get("content-type")).toMatch(/^text\/plain; version=0\.0\.4/);
    expect(promtool(["check", "metrics"], await response.text())).toEqual({
      status: 0,
      output: "",
    });
  });

  test("Prometheus scrapes all agents and each reports three alive members", async () => {
    await eventually("all are scraped", async () => {
      const up = await prometheus.query("up == 1");
      return up.length === 3;
    });
    await eventually("every agent reports three live members", async () => {
      const alive = await prometheus.query('gossipd_members{status="alive"}');
      return alive.map(({ value }) => value).join() === "3,3,3";
    });
    const inStep = 'gossipd_balancer_in_step{balancer="edge"} == 1';
    await eventually(
      "the balancer is in sync",
      async () => (await prometheus.query(inStep)).length > 0,
    );
    const scraped = "count by (instance) (scrape_samples_scraped)";
    expect(await prometheus.query(scraped)).toHaveLength(3);
  });

  test("every dashboard query returns data", async () => {
    const findEmptyQueries = async (): Promise<readonly string[]> => {
      const empty: string[] = [];
      for (const expression of dashboardExpressions()) {
        if ((await prometheus.query(expression)).length === 0) empty.push(expression);
      }
      return empty;
    };
    let remaining: readonly string[] = [];
    await eventually(
      "every query returns data",
      async () => {
        remaining = await findEmptyQueries();
        return remaining.length === 0;
      },
      { interval: 500, last: () => remaining },
    );
  });

  test("only the alert for the failing handler fires", async () => {
    const failing = [`GossipdHandlerFailing ${httpAddress(1)}`];
    let seen: readonly string[] = [];
    await eventually(
      failing.join(),
      async () => {
        seen = (await prometheus.firing()).filter((alert) => !loadDependentAlerts.test(alert));
        return seen.join() === failing.join();
      },
      { interval: 250, last: () => seen },
    );
    // A scrape that times out hides an agent's series until the next one succeeds.
    const failure = await eventually(
      "the failure is counted",
      async () => (await prometheus.query("gossipd_handler_failures_total > 0"))[0],
    );
    expect(failure.metric).toMatchObject({ instance: httpAddress(1), script: "false" });
  });

  test("alerts fire when a member's process is killed", async () => {
    agents[1]?.signal("SIGKILL");
    const expected = ["GossipdMemberFailed", `GossipdDown ${httpAddress(2)}`];
    let seen: readonly string[] = [];
    await eventually(
      expected.join(" and "),
      async () => {
        seen = await prometheus.firing();
        return expected.every((alert) => seen.includes(alert));
      },
      { interval: 250, last: () => seen },
    );
    await eventually("one member is reported as failed", async () => {
      const [failed] = await prometheus.query('max(gossipd_members{status="failed"})');
      return failed?.value === 1;
    });
  });
});
