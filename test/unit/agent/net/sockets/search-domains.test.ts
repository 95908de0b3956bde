import { expect, test } from "vitest";
import { expandSearchDomains } from "../../../../../src/agent/net/sockets/search-domains.ts";

test.for([
  { resolvConf: "", expected: ["_s._tcp"] },
  { resolvConf: "search a b.", expected: ["_s._tcp", "_s._tcp.a", "_s._tcp.b"] },
  { resolvConf: "search a\noptions rotate ndots:5", expected: ["_s._tcp.a", "_s._tcp"] },
  { resolvConf: "search a\ndomain b # c\n;search d", expected: ["_s._tcp", "_s._tcp.b"] },
  { resolvConf: "", hostname: "web1.example", expected: ["_s._tcp", "_s._tcp.example"] },
  { resolvConf: "search .", hostname: "web1.example", expected: ["_s._tcp"] },
  { resolvConf: "search a", name: "_s._tcp.", expected: ["_s._tcp."] },
  {
    resolvConf: "search a\noptions ndots:1",
    env: { LOCALDOMAIN: "b", RES_OPTIONS: "ndots:2" },
    expected: ["_s._tcp.b", "_s._tcp"],
  },
])(
  "tries $expected if resolv.conf contains $resolvConf",
  ({ env = {}, expected, hostname = "web1", name = "_s._tcp", resolvConf }) => {
    expect(expandSearchDomains(name, { env, hostname, resolvConf })).toEqual(expected);
  },
);
