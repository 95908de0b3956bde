import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parseArguments } from "../../../../src/cli/argv.ts";
import { runCommandLine } from "../../../../src/cli/main.ts";
import { parseSimulationJob, simulateFlags } from "../../../../src/cli/simulate-options.ts";
import { createProgressBar, StatusLine } from "../../../../src/cli/status-line.ts";
import type { Plot } from "../../../../src/sim/report/plots.ts";
import { runSimulationJob as simulation } from "../../../../src/sim/report/simulation.ts";
import {
  formatCount,
  formatMedianWithRange,
  formatMemory,
  formatSimTime,
  formatTrafficBytes,
} from "../../../../src/sim/report/units.ts";
import { FakeTerminal } from "../../../support/cli/fake-terminal.ts";
import { type CommandResult, failureResult } from "../../../support/cli/run-command.ts";
import { createTempDir, removeTempDir } from "../../../support/harness/temp-dir.ts";

const directory = createTempDir("simulate");
afterAll(() => removeTempDir(directory));

async function runSimulate(...args: readonly string[]): Promise<CommandResult> {
  const terminal = new FakeTerminal();
  const code = await runCommandLine(["simulate", ...args], terminal);
  return { code, stdout: terminal.stdout, stderr: terminal.stderr };
}

/** Flags for a short simulation that takes about a second. */
const small = ["-steady=2s", "-leave=1", "--kill", "1", "--kill-hosts=20%"];

describe("simulate text output", () => {
  let result: CommandResult;
  beforeAll(async () => {
    result = await runSimulate("-nodes=6,10", ...small);
  });

  test("prints one table per metric, with a row for each cluster size", () => {
    expect(result).toMatchObject({ code: 0, stderr: "" });
    const [, ...tables] = result.stdout.split("\n\n").map((table) => table.split("\n"));
    expect(tables.map(([title]) => title)).toEqual([
      "JOIN CONVERGENCE (ALL MEMBERS JOIN THROUGH ONE SEED)",
      "FAILURE DETECTION TIME",
      "DISSEMINATION TIME",
      "OUTGOING TRAFFIC PER MEMBER, PER SECOND",
      "FALSE POSITIVES",
      "SIMULATION COST",
    ]);
    const rows = (tables[1] ?? []).filter((line) => /^ +\d+ +(process|host)/.test(line));
    expect(rows.map((row) => row.trim().split(/ {2,}/).slice(0, 3))).toEqual([
      ["6", "process", "1"],
      ["6", "host", "1"],
      ["10", "process", "1"],
      ["10", "host", "2"],
    ]);
    for (const row of rows) expect(row).toMatch(/\d m?s .* 0$/);
  });

  test("prints the parameters and a command line that reproduces the run", () => {
    expect(result.stdout).toContain(
      "gossipd simulate -nodes=6,10 -steady=2s -leave=1 -kill=1 -kill-hosts=20% -seed=1\n",
    );
    expect(result.stdout).toMatch(
      /^Profile lan, one-way latency 0.2 to 1 ms, 0 % packet loss, compressed, seed 1\n/,
    );
  });

  test("produces the same results for the same seed", async () => {
    const again = await runSimulate("-nodes=6,10", ...small);
    const figures = ({ stdout }: CommandResult): string | undefined =>
      stdout.split("SIMULATION COST")[0];
    expect(figures(again)).toBe(figures(result));
  });
});

test("simulate -format=json includes every metric and uses null for missing values", async () => {
  const { code, stderr, stdout } = await runSimulate(
    "-nodes=6",
    "-format=json",
    "-repeat=2",
    ...small,
  );
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  const { command, sizes, version } = JSON.parse(stdout);
  expect(version).toMatch(/^\d+\.\d+\.\d+/);
  expect(command).toMatch(/^gossipd simulate -nodes=6 /);
  const range = {
    least: expect.any(Number),
    median: expect.any(Number),
    most: expect.any(Number),
  };
  const { curve: _, ...spread } = sizes[0].userEvent;
  expect(spread).toEqual({ half: range, most: range, all: range, missed: 0 });
  expect(sizes[0]).toMatchObject({
    nodes: 6,
    seeds: [1, 2],
    start: "cold",
    scenario: { profile: "lan", killed: 1, hostsLost: 1, watch: null },
    killed: { first: { count: 2, missing: 0 }, all: { count: 2, missing: 0 }, missed: 0 },
    steady: { packets: range, udpBytes: range, tcpBytes: range, pushPulls: range },
    falseAlarms: { members: 0, views: 0, believedFor: { count: 0, median: null } },
    cost: { cpu: expect.any(Number), memoryBytes: expect.any(Number) },
  });
  expect(sizes[0].killed.curve).toHaveLength(101);
});

describe("simulate -html report", () => {
  const path = join(directory, "report.html");
  let page = "";
  beforeAll(async () => {
    expect(await runSimulate("-nodes=6,10", "-html", path, ...small)).toMatchObject({ code: 0 });
    page = readFileSync(path, "utf8");
  });

  /** Returns the page without the contents of script and style elements. */
  const markup = (): string => page.replace(/(<(script|style)\b[^>]*>)[\s\S]*?(<\/\2>)/g, "$1$3");

  test("loads no external resources", () => {
    expect(page).toContain(`content="default-src 'none'; script-src 'unsafe-inline'; style-src`);
    expect(markup()).not.toMatch(/\s(src|href|srcset|action|data)\s*=/i);
    expect(page).not.toMatch(
      /@import|url\(|\bfetch\(|XMLHttpRequest|WebSocket|sendBeacon|import\(/,
    );
    expect(page.match(/https?:\/\/[^\s"']+/g) ?? []).toEqual([]);
  });

  test("has balanced HTML tags", () => {
    const open: string[] = [];
    for (const [, slash, name = ""] of markup().matchAll(/<(\/?)([a-z][a-z0-9]*)[^>]*>/g)) {
      if (["meta", "br"].includes(name)) continue;
      if (slash === "") open.push(name);
      else expect(open.pop()).toBe(name);
    }
    expect(open).toEqual([]);
    expect(page).toMatch(/^<!doctype html>\n<html lang="en">\n/);
  });

  test("embeds one plot per chart container, with data that matches the plot's axes", () => {
    const [, json = ""] = /id="plots">(.*?)<\/script>/s.exec(page) ?? [];
    const plots = JSON.parse(json) as Plot[];
    expect(plots.map(({ title }) => title)).toEqual([
      "Join convergence",
      "Failure dissemination",
      "Detection times",
      "User event dissemination",
      "Traffic over time",
      "Bandwidth by cluster size",
      "Convergence time by cluster size",
    ]);
    expect(page.match(/<div class="plot">/g)).toHaveLength(plots.length);
    for (const { series, x, xs, y } of plots) {
      expect(xs).toEqual(xs.toSorted((a, b) => a - b));
      expect(`${x.label}, ${y.label}`).not.toBe(", ");
      for (const { ys } of series) {
        expect(ys).toHaveLength(xs.length);
        if (y.unit === "%") expect(Math.max(...ys.map(Number))).toBe(100);
        if (y.log) expect(Math.min(...ys.map((value) => value ?? 1))).toBeGreaterThan(0);
      }
    }
  });

  test("includes the tables, the command line and the plot library's licence", () => {
    expect(page).toContain("<td>process</td>");
    expect(page).toMatch(/<code class="command">gossipd simulate [^<]* -seed=1<\/code>/);
    expect(page).toContain("Copyright (c) 2022 Leon Sorokin");
  });

  test("replaces an existing report and leaves no temporary file", async () => {
    await runSimulate("-nodes=5", "-html", path, "-steady=1s", "-watch=1s");
    expect(readFileSync(path, "utf8")).toContain("of 5 members");
    expect(readdirSync(directory)).toEqual(["report.html"]);
  });

  test("escapes HTML in the command line", async () => {
    const file = join(directory, "<img src=x>.html");
    await runSimulate("-nodes=5", "-html", file, "-steady=1s", "-watch=1s");
    const text = readFileSync(file, "utf8");
    expect(text).toContain("&lt;img src=x&gt;");
    expect(text).not.toContain("<img");
    rmSync(file);
  });
});

test.for([
  [["-loss=120%"], "-loss=120%: must be a percentage from 0% to 100%"],
  [["-loss=2"], "-loss=2: must be a percentage from 0% to 100%"],
  [["-loss=-1%"], "-loss=-1%: must be a percentage from 0% to 100%"],
  [["-nodes=ten"], "-nodes=ten: must be a comma-separated list of numbers from 2 to 1000000"],
  [["-nodes=10,,20"], "-nodes=10,,20: must be a comma-separated list of numbers from 2 to 1000000"],
  [["-nodes=1"], "-nodes=1: must be a comma-separated list of numbers from 2 to 1000000"],
  [["-kill=101%"], "-kill=101%: must be a count or a percentage such as 5%"],
  [["-kill=half"], "-kill=half: must be a count or a percentage such as 5%"],
  [["-profile=moon"], "-profile=moon: must be lan, wan or local"],
  [["-network=moon"], "-network=moon: must be loopback, lan, regions or wan"],
  [["-start=warm"], "-start=warm: must be cold or settled"],
  [["-repeat=0"], "-repeat=0: must be a number from 1 to 1000"],
  [["-seed=-1"], "-seed=-1: must be a number from 0 to 4294967295"],
  [["-latency=-5ms"], "-latency=-5ms: must be a duration from 0s to 24h"],
  [
    ["-nodes=10", "-kill=50%", "-stall=40%"],
    "-nodes=10: the scenario kills, stalls or removes 10 members, but at least 2 must be unaffected",
  ],
  [
    ["-nodes=100000", "-kill=5%"],
    "-nodes=100000: tracking 5001 affected members across 94999 survivors would require too much memory; kill, stall or remove fewer members",
  ],
] as const)("simulate rejects %j with a one-line error", async ([args, line]) => {
  expect(await runSimulate(...args)).toEqual(failureResult(`${line}\n`));
});

test("simulate rejects an unwritable -html path before it starts", async () => {
  const missing = join(directory, "nowhere", "report.html");
  const { code, stdout } = await runSimulate("-nodes=1000", `-html=${missing}`);
  expect(code).toBe(1);
  expect(stdout).toMatch(/^-html=\S+: cannot write the file: ENOENT[^\n]*\n$/);
  mkdirSync(join(directory, "taken"));
  const taken = await runSimulate("-nodes=1000", `-html=${join(directory, "taken")}`);
  expect(taken.stdout).toMatch(/: cannot write the file: it is a directory\n$/);
  rmSync(join(directory, "taken"), { recursive: true });
});

test("simulate rejects a positional argument and prints the usage", async () => {
  const { code, stdout } = await runSimulate("1000");
  expect(code).toBe(1);
  expect(stdout).toMatch(
    /^The simulate command does not accept positional arguments\.\n\nUsage: gossipd simulate \[options\]\n/,
  );
});

test("simulate reports a cluster that exceeds the memory limit", async () => {
  const worker = new URL("../../../../dist/bundle/simulate/worker.js", import.meta.url);
  const job = parseSimulationJob(parseArguments({ options: simulateFlags }, ["-nodes=2000"]));
  const never = new Promise<void>(() => {});
  const result = simulation(worker, job, never, () => {}, 50 * 2 ** 20);
  await expect(result).rejects.toThrow(
    /^-nodes=2000: the simulation ran out of memory \(40.0 MiB available\)/,
  );
});

test("simulate exits with 130 and produces no output when interrupted", async () => {
  const terminal = new FakeTerminal();
  const path = join(directory, "interrupted.html");
  const running = runCommandLine(["simulate", "-nodes=1000", "-html", path], terminal);
  while (terminal.interruptHandlerCount === 0)
    await new Promise((resolve) => setImmediate(resolve));
  terminal.interrupt();
  expect(await running).toBe(130);
  expect({ out: terminal.stdout, err: terminal.stderr }).toEqual({ out: "", err: "" });
  expect(existsSync(path)).toBe(false);
});

describe("progress bar", () => {
  test("fits the terminal width and is erased by clear()", () => {
    const terminal = new FakeTerminal();
    terminal.stderrColumns = 40;
    const line = new StatusLine(terminal);
    createProgressBar(line, 0)(0.5, "1,000 members, seed 1");
    const erased = "\x1b[K";
    expect(terminal.stderr).toMatch(/^\r█{12}░{12} {2}50 % {2}0 s/);
    expect(terminal.stderr).toHaveLength("\r".length + 39 + erased.length);
    line.clear();
    expect(terminal.stderr.endsWith(`\r${erased}`)).toBe(true);
    expect(terminal.stdout).toBe("");
  });

  test("draws nothing when stderr is not a TTY or the run is short", () => {
    const terminal = new FakeTerminal();
    const line = new StatusLine(terminal);
    createProgressBar(line, 0)(0.5, "");
    terminal.stderrColumns = 80;
    createProgressBar(line)(0.5, "");
    line.clear();
    expect(terminal.stderr).toBe("");
  });
});

test.for([
  [
    formatMedianWithRange({ least: 108, median: 168, most: 258 }, formatSimTime),
    "168 ms (108–258 ms)",
  ],
  [
    formatMedianWithRange({ least: 900, median: 1_234, most: undefined }, formatSimTime),
    "1.23 s (900 ms–never)",
  ],
  [formatMedianWithRange({ least: 2, median: 2, most: 2 }, String), "2"],
  [formatMedianWithRange({ least: 7, median: 7, most: 7 }, formatSimTime), "7 ms"],
  [formatSimTime(undefined), "never"],
  [formatSimTime(0), "0 ms"],
  [formatSimTime(999.4), "999 ms"],
  [formatSimTime(999.6), "1.00 s"],
  [formatSimTime(5_594), "5.59 s"],
  [formatSimTime(48_120), "48.1 s"],
  [formatSimTime(111_000), "111 s"],
  [formatTrafficBytes(267.3), "267 B"],
  [formatTrafficBytes(9_999), "9,999 B"],
  [formatTrafficBytes(12_340), "12.3 kB"],
  [formatTrafficBytes(3_210_000), "3.21 MB"],
  [formatCount(1_000_000), "1,000,000"],
  [formatMemory(3 * 2 ** 30), "3.00 GiB"],
])("formats a simulation metric as %s (expected %s)", ([written, text]) => {
  expect(written).toBe(text);
});
