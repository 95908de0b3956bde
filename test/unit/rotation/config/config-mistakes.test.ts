import { readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findProxyFileProblem } from "../../../../src/proxies/proxy-file-problem.ts";
import { decodeLbConfig } from "../../../../src/rotation/config/config-file.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const markers = "# gossipd begin web\n# gossipd end web\n";

function decode(keys: object, poolKeys: object = {}, text = markers) {
  const directory = tempDir({ "proxy.conf": text });
  const pools = [{ name: "web", members: "role=web", ...poolKeys }];
  const balancers = [{ config: "proxy.conf", reload: ["true"], pools, ...keys }];
  const warnings: string[] = [];
  const config = decodeLbConfig({ balancers }, "lb.json", directory, (line) => warnings.push(line));
  return { balancer: config.balancers[0], directory, warnings };
}

test.for([
  [{ config: "~/proxy.conf" }, {}, 'lb.json: balancers[0].config: "~/proxy.conf" starts with "~"'],
  [{ config: "$DIR/proxy.conf" }, {}, "not expanded"],
  [{ kind: "haproxy", reload: null, socket: "127.0.0.1:9999" }, {}, "not as a network address"],
  [{ kind: "haproxy", reload: null, socket: "unix@/run/a.sock" }, {}, "starts with a scheme"],
  [{ reload: ["systemctl reload proxy"] }, {}, "each argument as a separate item"],
  [{ reload: ["a", "&&", "b"] }, {}, "no shell is used"],
  [{ line: "server %H" }, {}, "unknown placeholder"],
  [{ line: "server {address}" }, {}, "the same line for every server"],
  [{}, { members: "role:web" }, "pools[0].members: "],
  [{}, { members: "role='web'" }, "use double quotes"],
  [{}, { members: "role=web*" }, "not a wildcard"],
  [{}, { members: "zone=a, Role=web" }, "only in letter case"],
  [{}, { port_tag: "8080" }, "specify a tag name"],
  [{}, { required_tags: ["a,b"] }, 'required_tags[0]: "a,b" contains a separator'],
] as const)("warns about the balancer keys %j and the pool keys %j", ([keys, pool, expected]) => {
  expect(decode(keys, pool).warnings).toEqual([expect.stringContaining(expected)]);
});

test("does not warn about an explicit shell, an escaped percent sign or a quoted value", () => {
  const keys = { reload: ["sh", "-c", "a && b"], line: "%h 100%%" };
  expect(decode(keys, { members: `role="w*'",zone in (a,b),!lb=off,app` }).warnings).toEqual([]);
});

test.for([
  ["#gossipd begin web", "begin web"],
  ["  #  gossipd  end", "end"],
  ["## GOSSIPD BEGIN web", "begin web"],
  ["# gossipd: start web", "begin web"],
  ["# END gossipd web", "end web"],
  ["# gossipd begin web # managed", "begin web"],
  ["# gossipd\u00a0begin web", "begin web"],
] as const)("reports the mistyped marker %j", ([line, marker]) => {
  expect(decode({}, {}, `${markers}${line}\n`).warnings).toEqual([
    expect.stringMatching(new RegExp(`proxy.conf, line 3: .* change it to "# gossipd ${marker}"$`)),
  ]);
});

test.for([
  "\t# gossipd begin api \r\n# gossipd end api\r\n",
  "#   # gossipd begin api\n",
  "# gossipd starts the servers below\n",
  readFileSync("handlers/lb/haproxy.cfg", "utf8"),
  readFileSync("handlers/lb/nginx.conf", "utf8"),
])("does not report valid markers, commented-out markers or prose (%#)", (text) => {
  expect(decode({}, {}, text).warnings).toEqual([]);
});

test.for([
  [{ config: "missing.conf" }, markers, "no such file or directory"],
  [{ config: "." }, markers, "is a directory"],
  [{ config: "/dev/null" }, markers, "not a regular file"],
  [{ template: "missing.liquid" }, markers, '"template" key'],
  [{}, "", "has no managed block for web"],
] as const)("reports the unusable file of the balancer %j", ([keys, text, expected]) => {
  expect(findProxyFileProblem(decode(keys, {}, text).balancer)).toContain(expected);
});

test.for(["utf16le", "latin1"] as const)("reports a template that was saved as %s", (encoding) => {
  const { balancer, directory } = decode({ template: "proxy.liquid" });
  writeFileSync(join(directory, "proxy.liquid"), "# caf\u00e9\n", encoding);
  expect(findProxyFileProblem(balancer)).toMatch(/proxy.liquid: .*save it as UTF-8/);
});

test("reports a proxy file once it exceeds the size limit", () => {
  const { balancer, directory } = decode({});
  expect(findProxyFileProblem(balancer)).toBeUndefined();
  truncateSync(join(directory, "proxy.conf"), 17 * 1_048_576);
  expect(findProxyFileProblem(balancer)).toContain("larger than 16 MiB");
});

test("accepts a missing proxy file that a template generates", () => {
  const { balancer } = decode({ config: "missing.conf", template: "proxy.conf" });
  expect(findProxyFileProblem(balancer)).toBeUndefined();
});
