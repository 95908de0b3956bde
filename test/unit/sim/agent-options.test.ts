// The simulator tests an extension only if its members enable it as real agents do.
import { beforeAll, expect, test } from "vitest";
import { createConfigFromSettings } from "../../../src/agent/config/config.ts";
import { buildSerfConfig } from "../../../src/agent/preflight/startup-config.ts";
import { Serf } from "../../../src/serf/serf.ts";
import { generateOutagePlan } from "../../support/trial/outage-plan.ts";
import { generatePlan } from "../../support/trial/plan.ts";
import { runTrial } from "../../support/trial/trial.ts";

/** The ways to find a cluster. None of these set-ups asks for a protocol option. */
const setUps = [
  {},
  { retryJoin: ["192.0.2.1"] },
  { startJoin: ["192.0.2.1"] },
  { discover: "web" },
  { snapshotPath: "snapshot" },
  { retryJoin: ["192.0.2.1"], snapshotPath: "snapshot" },
];

/**
 * The options that only a setting of their own changes, so that only their default must be
 * simulated. Any other boolean option must be simulated both enabled and disabled.
 */
const explicitOptions = [
  "compression",
  "coordinates",
  "immediateEvents",
  "isolation",
  "nameResolution",
  "neighbourConnections",
  "refusals",
  "replay",
  "validateNames",
  "watchConnections",
  "watchPings",
];

/** Ends a run as soon as its members have been configured. */
class EndOfStartUp extends Error {}

const agentConfigs = setUps.map((settings) =>
  buildSerfConfig({ config: createConfigFromSettings({ nodeName: "n1", ...settings }) }, {}),
);

/** The options that have a simple value, as opposed to the name and the timing profile. */
const options = Object.keys(agentConfigs[0]).filter((option) =>
  agentConfigs.some((config) => ["boolean", "number"].includes(typeof config[option])),
);

function listRequiredValues(option) {
  const values = new Set(agentConfigs.map((config) => config[option]));
  const isDerived =
    typeof agentConfigs[0][option] === "boolean" && !explicitOptions.includes(option);
  return isDerived ? [true, false] : [...values];
}

function listMemberConfigs(plan) {
  const configs = [];
  runTrial({ ...plan, steps: [] }, (config, host) => {
    configs.push(config);
    if (configs.length === plan.nodes.length) throw new EndOfStartUp();
    return new Serf(config, host);
  });
  return configs;
}

const simulated = new Map();

beforeAll(() => {
  for (const generate of [generatePlan, generateOutagePlan]) {
    const plans = Array.from({ length: 12 }, (_, index) => generate(index + 1));
    simulated.set(generate.name, plans.flatMap(listMemberConfigs));
  }
});

test.for(["generatePlan", "generateOutagePlan"])(
  "the members of %s have every option value that an agent chooses by itself",
  (generator) => {
    const configs = simulated.get(generator);
    const missing = options.flatMap((option) =>
      listRequiredValues(option)
        .filter((value) => !configs.some((config) => config[option] === value))
        .map((value) => `${option}: ${value}`),
    );
    expect(options).toEqual(expect.arrayContaining([...explicitOptions, "requestsReconnect"]));
    expect(missing).toEqual([]);
  },
);
