import { readdirSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { parseAllDocuments } from "yaml";
import {
  isUnknownEnvVariable,
  readEnvironmentLayer,
} from "../../src/agent/config/environment-layer.ts";
import { parseArguments } from "../../src/cli/argv.ts";
import { commandRegistry } from "../../src/cli/registry.ts";
import { readCodeBlocks } from "../support/docs/doc-pages.ts";
import { readReservedMebibytes } from "../support/docs/reserved-memory.ts";

const docker = new URL("../../docker/", import.meta.url);

function readDockerFile(path: string): string {
  return readFileSync(new URL(path, docker), "utf8");
}

/** Throws if the arguments are not a valid gossipd command line. */
async function checkCommand([program, name, ...rest]: readonly string[]): Promise<void> {
  expect(program).toBe("gossipd");
  const command = await commandRegistry.find((item) => item.name === name)?.load();
  if (command === undefined) throw new Error(`no command ${name}`);
  parseArguments(command, rest.at(-1) === "--" ? rest.slice(0, -1) : rest);
}

/** Returns the nested value at `path`. */
function getPath(value: unknown, ...path: readonly (string | number)[]): unknown {
  return path.reduce<unknown>(
    (current, key) => (current as Record<string | number, unknown> | undefined)?.[key],
    value,
  );
}

// Without a limit, HAProxy sizes its tables by the container's open-file limit, which can be a billion.
describe("HAProxy's connection limit", () => {
  const configs = ["./", "../handlers/"].flatMap((directory) =>
    readdirSync(new URL(directory, docker), { recursive: true })
      .filter((path) => path.endsWith("haproxy.cfg"))
      .map((path) => directory + path),
  );

  // The site's image is the tutorial's, which has the limit in its command. So has the other copy of that file.
  test.for(configs.filter((path) => !/^\.\/(site|separate-agent)\//.test(path)))(
    "is set in %s",
    (path) => {
      expect(readDockerFile(path)).toMatch(/^global\n( .*\n)*? +maxconn \d+/m);
    },
  );

  test("is set in the command of the balancer with a separate agent", () => {
    expect(readDockerFile("separate-agent/balancer/supervisord.conf")).toMatch(
      /^command=haproxy .*-n \d+/m,
    );
  });

  test("is set in the tutorial's image", () => {
    expect(readCodeBlocks("docs/tutorial.md", "dockerfile").join("")).toMatch(
      /^CMD \["haproxy",.* "-n", "\d+"/m,
    );
  });
});

describe("Kubernetes manifest", () => {
  const documents = parseAllDocuments(readDockerFile("kubernetes/gossipd.yaml"), { strict: true });
  const objects = documents.map((document) => document.toJS() as unknown);
  const find = (kind: string, name: string): unknown =>
    objects.find(
      (item) => getPath(item, "kind") === kind && getPath(item, "metadata", "name") === name,
    );
  const pod = getPath(find("Deployment", "web"), "spec", "template");
  const container = getPath(pod, "spec", "containers", 0);
  const environment = (getPath(container, "env") as { name: string; value?: string }[]).map(
    ({ name, value = "" }) => [name, value] as const,
  );

  test("parses as YAML without errors or warnings", () => {
    expect(documents.flatMap(({ errors, warnings }) => [...errors, ...warnings])).toEqual([]);
    expect(objects.map((item) => getPath(item, "kind"))).toEqual([
      "Service",
      "Deployment",
      "Service",
      "PodDisruptionBudget",
      "NetworkPolicy",
    ]);
  });

  test("uses a headless Service that includes unready pods as the seed", () => {
    const seed = find("Service", "gossip");
    expect(getPath(seed, "spec", "clusterIP")).toBe("None");
    expect(getPath(seed, "spec", "publishNotReadyAddresses")).toBe(true);
    expect(getPath(pod, "metadata", "labels")).toMatchObject(
      getPath(seed, "spec", "selector") as object,
    );
    expect(Object.fromEntries(environment).GOSSIPD_RETRY_JOIN).toBe("gossip");
  });

  test("sets only known environment variables with valid values", () => {
    for (const [name] of environment)
      expect([name, isUnknownEnvVariable(name, "x")]).toEqual([name, false]);
    const errors: string[] = [];
    readEnvironmentLayer(
      Object.fromEntries(environment),
      ({ message }) => void errors.push(message),
    );
    expect(errors).toEqual([]);
  });

  test("uses valid gossipd command lines for the container and its readiness probe", async () => {
    await checkCommand(getPath(container, "command") as string[]);
    await checkCommand(getPath(container, "readinessProbe", "exec", "command") as string[]);
  });

  test("the NetworkPolicy allows gossip over TCP and UDP, and traffic to the Service's target port", () => {
    const rules = getPath(find("NetworkPolicy", "gossip"), "spec", "ingress");
    const ports = getPath(rules, 0, "ports") as { port: number; protocol: string }[];
    expect(ports).toEqual([
      { port: 7946, protocol: "TCP" },
      { port: 7946, protocol: "UDP" },
    ]);
    const targetPort = getPath(find("Service", "web"), "spec", "ports", 0, "targetPort");
    expect(getPath(rules, 1, "ports", 0, "port")).toBe(targetPort);
    const containerPorts = getPath(container, "ports") as { name: string }[];
    expect(containerPorts.map(({ name }) => name)).toContain(targetPort);
  });

  test("requests the containers guide's memory for the agent, and as much for the application", () => {
    expect(getPath(container, "resources", "requests", "memory")).toBe(
      `${2 * readReservedMebibytes()}Mi`,
    );
  });

  test("sets a termination grace period that covers drain, application stop and leave", () => {
    expect(getPath(pod, "spec", "terminationGracePeriodSeconds")).toBeGreaterThan(15);
  });
});

describe("systemd unit", () => {
  const unit = readDockerFile("systemd/gossipd.service");
  const values = (key: string): string[] =>
    [...unit.matchAll(new RegExp(`^${key}=(.*)$`, "gm"))].map(([, value = ""]) => value);

  test("uses a valid gossipd command line and known environment variables", async () => {
    const [start = ""] = values("ExecStart");
    await checkCommand(start.split(" "));
    for (const variable of values("Environment")) {
      const [name = ""] = variable.split("=");
      expect([name, isUnknownEnvVariable(name, "x")]).toEqual([name, false]);
    }
  });
});
