import * as json from "../base/json-schema.js";
import { adminStates } from "../lb/model.js";
import { balancerConditions, createBalancerCounters } from "../lb/report/status.js";
import { verdicts } from "../lb/verdict.js";
import type { Resolution } from "../observe/resolution.js";

const resolvedPlace = json.component("ResolvedPlace", "A target of a DNS name.", {
  ip: json.string,
  port: json.integer.nullable.describe("The service port, or null if there is no SRV record."),
  weight: json.integer,
  target: json.string.describe("The host name that resolves to this address."),
});

const resolvedMember = json.object({
  name: json.string,
  place: resolvedPlace.nullable,
  reason: json.string.describe(
    "The reason that the member was excluded, or additional information about the member.",
  ),
});

/** The type is not inferred, because the library publishes it as a documented interface. */
export const resolutionSchema: json.Schema<Resolution> = json.component(
  "Resolution",
  "The result of a DNS lookup.",
  {
    name: json.string.describe("The fully qualified name."),
    result: json.oneOf("found", "empty", "unknown", "foreign"),
    places: json.array(resolvedPlace),
    some: json.integer.nullable.describe(
      "Maximum number of records per response. If more records match, a random subset is returned. Null if there is no limit.",
    ),
    members: json
      .array(resolvedMember)
      .describe("All members that were considered for the response."),
    servers: json.strings.describe(
      "Addresses of the agent's DNS server. Empty if DNS is disabled.",
    ),
  },
);

const server = json.component("Server", "The desired and live state of one server in a pool.", {
  node: json.string,
  ip: json.string,
  port: json.integer,
  weight: json.number,
  desired: json.object({ admission: json.oneOf(...adminStates), cause: json.string }).nullable,
  inFile: json.boolean,
  served: json.object({
    name: json.string,
    state: json.oneOf("ready", "drain", "maint"),
    weight: json.number,
    up: json.boolean,
    inUse: json.integer,
  }).nullable,
  since: json.dateTime,
  verdict: json.oneOf(...verdicts),
  reason: json.string.nullable,
});

const balancer = json.component("Balancer", "The status of one balancer.", {
  name: json.string,
  kind: json.string,
  file: json.string,
  dryRun: json.boolean,
  condition: json.oneOf(...balancerConditions),
  since: json.dateTime,
  ok: json.boolean,
  reason: json.string.nullable,
  version: json.string.nullable,
  applied: json.string.nullable,
  appliedAt: json.dateTime.nullable,
  written: json.string.nullable,
  last: json.object({
    at: json.dateTime,
    cause: json.string,
    result: json.oneOf("confirmed", "waiting", "failed", "nothing to do"),
    way: json.oneOf("none", "runtime", "reload"),
    tookMillis: json.number,
    error: json.string.nullable,
    failedAt: json.dateTime.nullable,
    lastError: json.string.nullable,
  }).nullable,
  next: json.object({ what: json.string, waitsFor: json.string, at: json.dateTime.nullable })
    .nullable,
  waits: json.strings,
  reloadFallbacks: json.array(json.object({ pool: json.string, reason: json.string })).optional,
  pools: json.array(
    json.object({
      name: json.string,
      hosts: json.strings.optional,
      servers: json.array(server),
      free: json.integer,
    }),
  ),
  holds: json.array(
    json.object({
      pool: json.string,
      kind: json.string,
      nodes: json.strings,
      reason: json.string,
      until: json.dateTime.nullable,
    }),
  ),
  unserved: json.array(
    json.object({
      pool: json.string,
      node: json.string,
      verdict: json.oneOf(...verdicts),
      reason: json.string.nullable,
      remedy: json.string.optional,
    }),
  ),
  refused: json.array(json.object({ pool: json.string, node: json.string, reason: json.string })),
  damped: json.array(
    json.object({ node: json.string, penalty: json.number, until: json.dateTime.nullable }),
  ),
  process: json.string.nullable,
  lingering: json.integer,
  counters: json.object(
    Object.fromEntries(Object.keys(createBalancerCounters()).map((name) => [name, json.integer])),
  ),
});

const virtualIp = json.object({
  address: json.string,
  interface: json.string.nullable,
  state: json.oneOf("holds", "yields", "ready", "held", "unfit", "taking", "dropping", "waiting"),
  holder: json.string.nullable,
  rivals: json.strings,
  term: json.integer.nullable,
  since: json.dateTime,
  reason: json.string,
  trouble: json.string.nullable,
  cutOff: json.boolean,
  moves: json.integer,
});

export const lbStatusSchema = json.component("LbStatus", "The status of all balancers.", {
  at: json.dateTime,
  keeper: json.object({
    pid: json.integer,
    renewedBy: json.dateTime,
    stopped: json.onlyTrue.optional,
  }).nullable,
  self: json.string,
  joined: json.boolean,
  virtualIp: virtualIp.nullable.describe("The virtual IP, or null if none is configured."),
  balancers: json.array(balancer),
});

const optionalText = json.nonEmptyString.optional;

export const lbCommandSchema = json.component(
  "LbOrder",
  "A load balancer command, as sent by `gossipd lb`.",
  {
    kind: json
      .oneOf("accept", "apply", "drain", "forgive", "override", "pause", "prefer", "resume")
      .describe(
        "Command to run. Each value corresponds to the `gossipd lb` subcommand of the same name, except for `drain`, which sets the deadline for draining a member.",
      ),
    balancer: optionalText.describe(
      "Name of the balancer to send the command to. Defaults to all balancers.",
    ),
    pool: optionalText.describe(
      "For the `accept` command, the pool in which to confirm a mass failure and remove the held servers. Defaults to all pools.",
    ),
    node: optionalText.describe(
      "For the `drain`, `forgive`, `override` and `prefer` commands, the name of the target member.",
    ),
    admission: json
      .oneOf(...adminStates, "none")
      .optional.describe(
        "For the `override` command, the state to assign to the member. Use `none` to remove the override.",
      ),
    for: optionalText.describe(
      "A duration, such as 10m. For the `override` command, how long the override lasts. For the `drain` command, how long to wait before closing the member's remaining connections.",
    ),
  },
);
