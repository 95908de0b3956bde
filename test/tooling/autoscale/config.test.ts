import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { parseConfig } from "../../../docker/autoscale/controller/config.ts";

const example = new URL("../../../docker/autoscale/autoscale.json", import.meta.url);
const web = {
  image: "web",
  minimum: 1,
  maximum: 3,
  thresholds: { requests_per_second: { grow: 10, shrink: 5 } },
};
const hours = { days: ["mon"], from: "08:00", to: "18:00" };

test("parses the example stack's autoscale.json", () => {
  const config = parseConfig(readFileSync(example, "utf8"), "autoscale.json");
  expect(config.services.map(({ name }) => name)).toEqual(["web"]);
  expect(config.services[0]?.businessHours).toMatchObject({ from: 420, to: 1140 });
});

test("applies the defaults documented in the README", () => {
  const config = parseConfig(JSON.stringify({ services: { web } }), "f");
  expect(config).toMatchObject({
    checkInterval: 30_000,
    sampleInterval: 1_000,
    loadWindow: 30_000,
  });
  expect(config.services[0]).toMatchObject({ shrinkCooldown: 60_000, growCooldown: 0 });
});

test.for([
  { config: {}, error: "services must define at least one service" },
  { config: { services: { Web: web } }, error: "services.Web has an invalid name" },
  {
    config: { services: { web }, check_intervall: "2s" },
    error: "check_intervall is not a known key",
  },
  { config: { services: { web }, check_interval: 30 }, error: "check_interval must be a duration" },
  {
    config: { services: { web }, check_interval: "10ms" },
    error: 'check_interval must be at least "1s"',
  },
  {
    config: { services: { web: { ...web, minimum: 4 } } },
    error: "minimum must not exceed maximum (3)",
  },
  {
    config: { services: { web: { ...web, minimum: 0 } } },
    error: "minimum must be a number from 1",
  },
  {
    config: { services: { web: { ...web, image: 1 } } },
    error: "services.web.image must be a non-empty string",
  },
  {
    config: { services: { web: { ...web, thresholds: {} } } },
    error: "thresholds must define at least one of",
  },
  {
    config: { services: { web: { ...web, thresholds: { cpu_percent: { grow: 1, shrink: 2 } } } } },
    error: "services.web.thresholds.cpu_percent.shrink must be less than grow",
  },
  {
    config: { services: { web: { ...web, business_hours: { ...hours, time_zone: "Mars" } } } },
    error: "time_zone must be an IANA time zone such as Europe/Berlin",
  },
  {
    config: { services: { web: { ...web, business_hours: { ...hours, from: "8" } } } },
    error: 'services.web.business_hours.from must be a time such as "08:30"',
  },
  {
    config: { services: { web: { ...web, business_hours: { ...hours, days: ["day"] } } } },
    error: "days must list one or more of mon, tue",
  },
])("rejects an invalid config: $error", ({ config, error }) => {
  expect(() => parseConfig(JSON.stringify(config), "f")).toThrow(error);
});

test("reports all config problems in one error", () => {
  const text = JSON.stringify({ services: { web: { ...web, image: "", maximum: "x" } } });
  expect(() => parseConfig(text, "f")).toThrow(/^f: .*maximum.*; .*image/);
  expect(() => parseConfig("{", "f")).toThrow("f is not valid JSON");
});
