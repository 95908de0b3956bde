import { expect, test } from "vitest";
import type { LbMember } from "../../../../src/rotation/model/membership-view.ts";
import { indexMembersByName } from "../../../../src/rotation/policy/candidates.ts";
import { maxTaggedHosts, resolveServices } from "../../../../src/rotation/policy/service-claims.ts";
import { createView } from "../../../support/lb/policy.ts";
import { listRoutes, serviceMember, servicesBalancer } from "../../../support/lb/services.ts";

type Routes = Record<string, readonly string[]>;

interface Case {
  readonly title: string;
  readonly config?: object;
  readonly members: readonly LbMember[];
  readonly known?: Routes;
  readonly routes: Routes;
  /** A part of the reason, by member. */
  readonly rejected?: Record<string, string>;
}

const api = "api.apps.test";
const shop = "shop.apps.test";
const www = "www.apps.test";

function resolve({ config, members, known = {} }: Omit<Case, "title" | "routes">) {
  return resolveServices(
    servicesBalancer(config).services,
    indexMembersByName(createView(members)),
    Object.entries(known).map(([name, hosts]) => ({ name, hosts, confirmedHosts: hosts })),
  );
}

const cases: readonly Case[] = [
  {
    title: "creates one service per name, with a host for each wildcard",
    config: { hosts: ["*.b.test", "*.A.test", "example.test"] },
    members: [serviceMember("api1"), serviceMember("api2"), serviceMember("shop3")],
    routes: { api: ["api.a.test", "api.b.test"], shop: ["shop.a.test", "shop.b.test"] },
  },
  {
    title: "reads the name from name_tag and rejects a member without that tag",
    config: { name_tag: "app" },
    members: [serviceMember("web1", { app: "shop" }), serviceMember("web2")],
    routes: { shop: [shop] },
    rejected: { web2: "no service name; set the member's app tag" },
  },
  {
    title: "ignores members that are not selected, not alive or the balancer itself",
    members: [
      serviceMember("db1", { public: "false" }),
      serviceMember("api2", {}, { status: "failed" }),
      serviceMember("shop3", { role: "Not Valid" }, { status: "left" }),
      serviceMember("lb1"),
    ],
    routes: {},
  },
  {
    title: "includes the balancer itself with include_self",
    config: { include_self: true },
    members: [serviceMember("lb1")],
    routes: { lb: ["lb.apps.test"] },
  },
  {
    title: "adds the host tag in lower case and ignores an empty one",
    config: { hosts: ["*.apps.test", "example.test"] },
    members: [
      serviceMember("api1", { host: "Example.TEST" }),
      serviceMember("api2", { host: "" }),
      serviceMember("api3", { host: api }),
    ],
    routes: { api: [api, "example.test"] },
  },
  {
    title: "reports a service that has no host",
    config: { hosts: ["example.test"] },
    members: [serviceMember("api1")],
    routes: { api: [] },
    rejected: { api1: "service api has no host" },
  },
  {
    title: "gives a contested host without a holder to neither service",
    members: [serviceMember("api1", { host: www }), serviceMember("shop2", { host: www })],
    routes: { api: [api], shop: [shop] },
    rejected: { api1: "several services (api, shop)", shop2: "several services (api, shop)" },
  },
  {
    title: "leaves a contested host with its holder",
    members: [serviceMember("api1", { host: www }), serviceMember("shop2", { host: www })],
    known: { shop: [shop, www] },
    routes: { api: [api], shop: [shop, www] },
    rejected: { api1: `host ${www} is held by service shop; choose another host` },
  },
  {
    title: "does not let a tag take the host that another service has through its name",
    members: [serviceMember("api1", { host: shop }), serviceMember("shop2")],
    known: { shop: [shop] },
    routes: { api: [api], shop: [shop] },
    rejected: { api1: "is held by service shop" },
  },
  {
    title: "moves a host once its holder no longer claims it",
    members: [serviceMember("api1", { host: www }), serviceMember("shop2")],
    known: { shop: [shop, www] },
    routes: { api: [api, www], shop: [shop] },
  },
  {
    title: "leaves a host with its holder while the member that claims it is not alive",
    members: [
      serviceMember("api1", { host: www }),
      serviceMember("shop2", { host: www }, { status: "failed" }),
      serviceMember("shop3"),
    ],
    known: { shop: [shop, www] },
    routes: { api: [api], shop: [shop, www] },
    rejected: { api1: "is held by service shop" },
  },
  {
    title: "does not give a new host to a member that is not alive",
    members: [serviceMember("api1", { host: www }, { status: "left" }), serviceMember("api2")],
    known: { api: [api] },
    routes: { api: [api] },
  },
  {
    title: "leaves all hosts with a service that has no members",
    members: [serviceMember("api1", { host: www })],
    known: { shop: [shop, www] },
    routes: { api: [api], shop: [shop, www] },
    rejected: { api1: "gossipd lb accept -pool gossipd_shop" },
  },
  {
    title: "drops held hosts that the configuration no longer allows",
    members: [],
    known: { shop: ["shop.old.test", "x y.apps.test", www] },
    routes: { shop: [shop, www] },
  },
  {
    title: "admits new services in name order up to max_services",
    config: { max_services: 2 },
    members: [serviceMember("www1"), serviceMember("shop2"), serviceMember("api3")],
    routes: { api: [api], shop: [shop] },
    rejected: { www1: "service www exceeds max_services (2)" },
  },
  {
    title: "never displaces a known service, and ignores the claims of a rejected one",
    config: { max_services: 2 },
    members: [
      serviceMember("api1", { host: "x.apps.test" }),
      serviceMember("www2", { host: "x.apps.test" }),
    ],
    known: { shop: [shop], www: [www] },
    routes: { shop: [shop], www: [www, "x.apps.test"] },
    rejected: { api1: "exceeds max_services" },
  },
  {
    title: "drops empty services first when max_services is lowered",
    config: { max_services: 1 },
    members: [serviceMember("shop1")],
    known: { api: [api], shop: [shop] },
    routes: { shop: [shop] },
  },
];

test.for(cases)("$title", (testCase) => {
  const { members, known = {}, routes, rejected = {} } = testCase;
  const result = resolve(testCase);
  expect(listRoutes(result.services)).toEqual(routes);
  expect(result.rejections.map(({ node, reason }) => [node, reason])).toEqual(
    Object.entries(rejected).map(([node, reason]) => [node, expect.stringContaining(reason)]),
  );
  const reversedKnown = Object.fromEntries(Object.entries(known).toReversed());
  expect(resolve({ ...testCase, members: members.toReversed(), known: reversedKnown })).toEqual(
    result,
  );
  // A decision is stable when it becomes the input of the next one.
  expect(resolve({ ...testCase, known: routes })).toEqual(result);
});

test.for(["API", "a.b", "a_b", "-a", "a-", "a b", "a\n", "*", "a".repeat(64), "undefined"])(
  "rejects the service name %j without affecting other services",
  (role) => {
    const result = resolve({ members: [serviceMember("api1"), serviceMember("bad2", { role })] });
    expect(listRoutes(result.services)).toEqual({ api: [api] });
    expect(result.rejections).toEqual([
      { pool: "services", node: "bad2", reason: expect.stringMatching(/^tag role: /) },
    ]);
  },
);

test.for([
  ["example.org", "does not match"],
  ["apps.test", "does not match"],
  ["a.b.apps.test", "does not match"],
  ["a.apps.test.example.org", "does not match"],
  ["*.apps.test", "not a valid host name"],
  ["a.apps.test:80", "not a valid host name"],
  ["a.apps.test.", "not a valid host name"],
  ["a.apps.test,b.apps.test", "not a valid host name"],
  ["\u212a.apps.test", "not a valid host name"],
  ["Undefined.apps.test", "unset variable"],
])("rejects the host tag %j and keeps the service's own host", ([host, reason]) => {
  const result = resolve({ members: [serviceMember("api1", { host })] });
  expect(listRoutes(result.services)).toEqual({ api: [api] });
  expect(result.rejections).toMatchObject([{ reason: expect.stringContaining(reason) }]);
});

test("limits the hosts that one service claims with tags, and prefers those that it holds", () => {
  const members = Array.from({ length: maxTaggedHosts }, (_, index) =>
    serviceMember(`api${10 + index}`, { host: `h${10 + index}.apps.test` }),
  );
  members.push(serviceMember("api1", { host: www }));
  const { services, rejections } = resolve({ members, known: { api: [api, www] } });
  expect(services[0].hosts).toHaveLength(maxTaggedHosts + 1);
  expect(services[0].hosts).toContain(www);
  expect(rejections.map(({ node }) => node)).toEqual([`api${9 + maxTaggedHosts}`]);
});
