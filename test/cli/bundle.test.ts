import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { registry } from "../../src/cli/registry.js";

interface BundledFile {
  readonly file: string;
  /** Other files and packages that Node loads before it. */
  readonly imports: readonly string[];
  readonly sources: readonly string[];
}

const files: readonly BundledFile[] = JSON.parse(
  readFileSync(new URL("../../dist/commands.json", import.meta.url), "utf8"),
);

function fileWith(source: string): BundledFile {
  const found = files.find(({ sources }) => sources.includes(source));
  if (found === undefined) throw new Error(`${source} is in no file`);
  return found;
}

/** What Node loads before `source` of the program runs: our files and packages, without what is loaded on demand. */
function loadedBy(source: string): string[] {
  const queue = [fileWith("src/cli/main.ts"), fileWith(source)];
  const loaded = new Set(queue);
  for (const { imports } of loaded) {
    for (const next of files) if (imports.includes(next.file)) loaded.add(next);
  }
  return [...loaded].flatMap(({ imports, sources }) => [
    ...imports,
    ...sources.map((path) => path.replace("node_modules/", "")),
  ]);
}

/** The file that the registry imports for a command. */
function sourceOf(command: string): string {
  const load = registry.find(({ name }) => name === command)?.load;
  return `src/cli/${/commands\/[\w-]+/.exec(String(load))?.[0]}.ts`;
}

/** What Node loads before a command runs. */
function loadedByCommand(name: string): string[] {
  return loadedBy(sourceOf(name));
}

const clients = registry
  .map(({ name }) => name)
  .filter((name) => !["agent", "config", "completion", "doctor", "run"].includes(name));

test.for(clients)("%s loads neither the agent, nor the core, nor the logger", (name) => {
  const loaded = loadedByCommand(name);
  expect(loaded).toContain(sourceOf(name));
  if (!["keygen", "simulate", "version"].includes(name)) {
    expect(loaded.filter((file) => file.startsWith("msgpackr/"))).not.toEqual([]);
  }
  // How text is written, and words that are alike, are in a small file that agents and some clients share.
  const foreign =
    /^src\/(agent|swim|serf|sim|wire(?!\/(text|plain-bytes)\.))\/|^(uplot|pino|re2js|commander)/;
  expect(loaded.filter((file) => foreign.test(file))).toEqual([]);
});

test("the simulator and its plots are in files of their own, which no command loads", () => {
  const sources = files.flatMap((file) => file.sources);
  expect(sources.filter((path) => /^(src\/sim|node_modules\/uplot)\//.test(path))).toEqual([]);
});

test.for(["agent", "config"])(
  "%s loads nothing of the load balancer before it is needed",
  (name) => {
    const loaded = loadedByCommand(name);
    expect(loaded).toContain("src/agent/config/lb-config.ts");
    // That one belongs to `members`, which says who is held out.
    const foreign = /^(src\/lb\/(?!report\/read-status\.)|liquidjs\/|diff\/)/;
    expect(loaded.filter((file) => foreign.test(file))).toEqual([]);
  },
);

test.for(["agent", "doctor"])("%s loads nothing of what runs applications", (name) => {
  const loaded = loadedByCommand(name);
  expect(
    loaded.filter((file) => /^src\/supervise\/(application|ask|guard|supervisor)\.ts/.test(file)),
  ).toEqual([]);
});

test("the agent loads nothing of Prometheus before it is asked for", () => {
  const loaded = loadedByCommand("agent");
  expect(loaded.filter((file) => /^prom-client|^src\/agent\/prometheus/.test(file))).toEqual([]);
});

test("of prom-client only what is used is in the bundle", () => {
  const metrics = files.filter(({ sources }) =>
    sources.some((path) => path.startsWith("node_modules/prom-client/")),
  );
  expect(metrics.length).toBe(1);
  const foreign = /^node_modules\/(@opentelemetry|tdigest|bintrees)\//;
  expect(metrics[0]?.sources.filter((path) => foreign.test(path))).toEqual([]);
});

test("an agent loads nothing of HTTP, its page and metrics before it is told to serve them", () => {
  const loaded = loadedByCommand("agent");
  expect(loaded).toContain("src/agent/answers/http-service.ts");
  const foreign = /^(src\/(http|agent\/prometheus)|hono|@hono|prom-client|preact)\//;
  expect(loaded.filter((file) => foreign.test(file))).toEqual([]);
});

test("nothing of what answers HTTP requests is loaded before the first one comes", () => {
  const loaded = loadedBy("src/http/server.ts");
  expect(loaded).toContain("src/http/server.ts");
  const foreign = /^(src\/http\/app\.ts|hono|@hono|prom-client|node:http2)/;
  expect(loaded.filter((file) => foreign.test(file))).toEqual([]);
});
