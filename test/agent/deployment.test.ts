import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { parseAllDocuments } from "yaml";
import {
  isUnknownVariable,
  readEnvironmentLayer,
} from "../../src/agent/config/environment-layer.js";
import { parseArguments } from "../../src/cli/argv.js";
import { commandRegistry } from "../../src/cli/registry.js";
import { missingPrograms } from "../support/programs.js";
import { tempDir } from "./temp-dir.js";

const docker = new URL("../../docker/", import.meta.url);

function text(path: string): string {
  return readFileSync(new URL(path, docker), "utf8");
}

/** Throws if the arguments are not a valid gossipd command line. */
async function checkCommand([program, name, ...rest]: readonly string[]): Promise<void> {
  expect(program).toBe("gossipd");
  const command = await commandRegistry.find((one) => one.name === name)?.load();
  if (command === undefined) throw new Error(`no command ${name}`);
  parseArguments(command, rest.at(-1) === "--" ? rest.slice(0, -1) : rest);
}

/** Returns the nested value at `path`. */
function at(value: unknown, ...path: readonly (string | number)[]): unknown {
  return path.reduce<unknown>(
    (part, key) => (part as Record<string | number, unknown> | undefined)?.[key],
    value,
  );
}

describe("Kubernetes manifest", () => {
  const documents = parseAllDocuments(text("kubernetes/gossipd.yaml"), { strict: true });
  const objects = documents.map((document) => document.toJS() as unknown);
  const find = (kind: string, name: string): unknown =>
    objects.find((one) => at(one, "kind") === kind && at(one, "metadata", "name") === name);
  const pod = at(find("Deployment", "web"), "spec", "template");
  const container = at(pod, "spec", "containers", 0);
  const environment = (at(container, "env") as { name: string; value?: string }[]).map(
    ({ name, value = "" }) => [name, value] as const,
  );

  test("parses as YAML without errors or warnings", () => {
    expect(documents.flatMap(({ errors, warnings }) => [...errors, ...warnings])).toEqual([]);
    expect(objects.map((one) => at(one, "kind"))).toEqual([
      "Service",
      "Deployment",
      "Service",
      "PodDisruptionBudget",
      "NetworkPolicy",
    ]);
  });

  test("uses a headless Service that includes unready pods as the seed", () => {
    const seed = find("Service", "gossip");
    expect(at(seed, "spec", "clusterIP")).toBe("None");
    expect(at(seed, "spec", "publishNotReadyAddresses")).toBe(true);
    expect(at(pod, "metadata", "labels")).toMatchObject(at(seed, "spec", "selector") as object);
    expect(Object.fromEntries(environment).GOSSIPD_RETRY_JOIN).toBe("gossip");
  });

  test("sets only known environment variables with valid values", () => {
    for (const [name] of environment)
      expect([name, isUnknownVariable(name, "x")]).toEqual([name, false]);
    const faults: string[] = [];
    readEnvironmentLayer(
      Object.fromEntries(environment),
      ({ message }) => void faults.push(message),
    );
    expect(faults).toEqual([]);
  });

  test("uses valid gossipd command lines for the container and its readiness probe", async () => {
    await checkCommand(at(container, "command") as string[]);
    await checkCommand(at(container, "readinessProbe", "exec", "command") as string[]);
  });

  test("allows gossip over TCP and UDP and the Service's target port in the NetworkPolicy", () => {
    const rules = at(find("NetworkPolicy", "gossip"), "spec", "ingress");
    const ports = at(rules, 0, "ports") as { port: number; protocol: string }[];
    expect(ports).toEqual([
      { port: 7946, protocol: "TCP" },
      { port: 7946, protocol: "UDP" },
    ]);
    const served = at(find("Service", "web"), "spec", "ports", 0, "targetPort");
    expect(at(rules, 1, "ports", 0, "port")).toBe(served);
    const open = at(container, "ports") as { name: string }[];
    expect(open.map(({ name }) => name)).toContain(served);
  });

  test("sets a termination grace period that covers drain, application stop and leave", () => {
    expect(at(pod, "spec", "terminationGracePeriodSeconds")).toBeGreaterThan(15);
  });
});

describe("systemd unit", () => {
  const unit = text("systemd/gossipd.service");
  const values = (key: string): string[] =>
    [...unit.matchAll(new RegExp(`^${key}=(.*)$`, "gm"))].map(([, value = ""]) => value);

  test("uses a valid gossipd command line and known environment variables", async () => {
    const [start = ""] = values("ExecStart");
    await checkCommand(start.replace("/usr/local/bin/", "").split(" "));
    for (const variable of values("Environment")) {
      const [name = ""] = variable.split("=");
      expect([name, isUnknownVariable(name, "x")]).toEqual([name, false]);
    }
  });

  test.skipIf(missingPrograms("systemd-analyze").length > 0)(
    "passes systemd-analyze verify and the security exposure threshold",
    () => {
      const path = join(tempDir(), "gossipd.service");
      // gossipd may not be installed on the test machine.
      writeFileSync(path, unit.replace("/usr/local/bin/gossipd", "/bin/true"));
      const analyze = (...args: string[]): string =>
        execFileSync("systemd-analyze", [...args, path], { encoding: "utf8", stdio: "pipe" });
      expect(analyze("verify")).toBe("");
      // Fails if the exposure score is above 2.5 out of 10.
      analyze("security", "--offline=true", "--no-pager", "--threshold=25");
    },
  );
});
