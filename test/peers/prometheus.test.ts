import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { freshNet } from "../../src/kit/loopback.js";
import { eventually } from "../../src/kit/waiting.js";
import { Agent, allShow } from "../support/agents.js";
import { missingPrograms } from "../support/programs.js";
import { Prometheus } from "../support/prometheus.js";

const ip = freshNet();
const missing = missingPrograms("prometheus", "promtool");
const folder = fileURLToPath(new URL("../../docker/monitoring/", import.meta.url));

function http(host: number): string {
  return `${ip(host)}:7380`;
}

function promtool(args: readonly string[], input = ""): { status: number | null; words: string } {
  const { status, stderr, stdout } = spawnSync("promtool", args, {
    cwd: folder,
    input,
    encoding: "utf8",
  });
  return { status, words: stdout + stderr };
}

/** Alerts that may legitimately fire when several suites share few CPUs. */
const ofBusyMachine = /^Gossipd(EventLoopSlow|Stalled|Unhealthy|WronglySuspected) /;

/** Returns the shipped alert rules with every `for` duration shortened to 1 s. */
function impatientRules(): string {
  return readFileSync(join(folder, "alerts.yml"), "utf8").replace(/\bfor: \w+/g, "for: 1s");
}

/** Returns every query in the dashboard, with the variables set to match all agents. */
function dashboardExpressions(): readonly string[] {
  const { panels } = JSON.parse(readFileSync(join(folder, "dashboard.json"), "utf8")) as {
    readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[];
  };
  return panels
    .flatMap(({ targets = [] }) => targets.map(({ expr }) => expr))
    .map((expr) => expr.replaceAll("$job", "gossipd").replaceAll("$instance", ".*"));
}

describe.skipIf(missing.length > 0)(`Prometheus (missing: ${missing.join(", ")})`, () => {
  const work = mkdtempSync(join(tmpdir(), "gossipd-prometheus-test-"));
  const agents: Agent[] = [];
  let prometheus: Prometheus;

  beforeAll(async () => {
    const proxy = join(work, "proxy.cfg");
    writeFileSync(proxy, "# gossipd begin\n# gossipd end\n");
    const balancer = {
      name: "edge",
      kind: "command",
      config: proxy,
      reload: ["true"],
      line: "server %n %h",
      pools: [{ members: "role=web", port: 80, include_self: true }],
    };
    const config = join(work, "agent.json");
    const section = { state_dir: join(work, "state"), balancers: [balancer] };
    writeFileSync(config, JSON.stringify({ load_balancer: section }));
    const own: Readonly<Record<string, readonly string[]>> = {
      a: [`-config-file=${config}`, "-event-handler=member-join=false", "-tag=role=web"],
      b: [`-join=${ip(1)}`],
      c: [`-join=${ip(1)}`],
    };
    for (const [index, name] of ["a", "b", "c"].entries()) {
      const args = ["-profile=local", `-http-addr=${http(index + 1)}`, ...(own[name] ?? [])];
      agents.push(await Agent.start({ kind: "gossipd", name, ip: ip(index + 1), args }));
    }
    await allShow(agents, { a: "alive", b: "alive", c: "alive" });
    prometheus = await Prometheus.start({
      address: `${ip(9)}:9090`,
      targets: [http(1), http(2), http(3)],
      rules: impatientRules(),
    });
  });

  afterAll(async () => {
    await prometheus?.end();
    await Promise.all(agents.map((agent) => agent.end()));
    rmSync(work, { recursive: true, force: true });
  });

  test("promtool accepts the shipped rules, rule tests and config", () => {
    expect(promtool(["check", "rules", "--lint=all", "alerts.yml"])).toMatchObject({ status: 0 });
    const tested = promtool(["test", "rules", "alerts.test.yml"]);
    expect(tested, tested.words).toMatchObject({ status: 0 });
    expect(promtool(["check", "config", "prometheus.yml"])).toMatchObject({ status: 0 });
  });

  test("promtool accepts the output of /metrics", async () => {
    const answer = await fetch(`http://${http(1)}/metrics`);
    expect(answer.headers.get("content-type")).toMatch(/^text\/plain; version=0\.0\.4/);
    expect(promtool(["check", "metrics"], await answer.text())).toEqual({ status: 0, words: "" });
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
      "the balancer is in step",
      async () => (await prometheus.query(inStep)).length > 0,
    );
    const scraped = "count by (instance) (scrape_samples_scraped)";
    expect(await prometheus.query(scraped)).toHaveLength(3);
  });

  test("every dashboard query returns data", async () => {
    const unanswered = async (): Promise<readonly string[]> => {
      const empty: string[] = [];
      for (const expression of dashboardExpressions()) {
        if ((await prometheus.query(expression)).length === 0) empty.push(expression);
      }
      return empty;
    };
    let left: readonly string[] = [];
    await eventually(
      "all is answered",
      async () => {
        left = await unanswered();
        return left.length === 0;
      },
      { interval: 500, last: () => left },
    );
  });

  test("only the alert for the failing handler fires", async () => {
    const failing = [`GossipdHandlerFailing ${http(1)}`];
    let seen: readonly string[] = [];
    await eventually(
      failing.join(),
      async () => {
        seen = (await prometheus.firing()).filter((alert) => !ofBusyMachine.test(alert));
        return seen.join() === failing.join();
      },
      { interval: 250, last: () => seen },
    );
    // A scrape that times out hides an agent's series until the next one succeeds.
    const failure = await eventually(
      "the failure is counted",
      async () => (await prometheus.query("gossipd_handler_failures_total > 0"))[0],
    );
    expect(failure.metric).toMatchObject({ instance: http(1), script: "false" });
  });

  test("alerts fire when a member's process is killed", async () => {
    agents[1]?.signal("SIGKILL");
    const expected = ["GossipdMemberFailed", `GossipdDown ${http(2)}`];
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
