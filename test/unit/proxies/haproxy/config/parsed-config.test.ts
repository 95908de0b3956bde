import { describe, expect, test } from "vitest";
import { OperatorError } from "../../../../../src/base/errors.ts";
import { listDeclaredServers } from "../../../../../src/proxies/haproxy/config/declared-servers.ts";
import {
  findEffectiveDirective,
  ParsedHaproxyConfig,
} from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import { tokenizeHaproxyLine } from "../../../../../src/proxies/haproxy/config/tokenizer.ts";

describe("tokenizeHaproxyLine", () => {
  const variables = { HOST: "10.0.0.1", EMPTY: "", LIST: "ssl check" };

  test.for([
    ["  bind  :80\tssl ", ["bind", ":80", "ssl"]],
    ["# all of it", []],
    ["server a 10.0.0.1:80 # web1", ["server", "a", "10.0.0.1:80"]],
    ["log-format a\\ b\\#c", ["log-format", "a b#c"]],
    ['a "b # c" d', ["a", "b # c", "d"]],
    [`a 'b "$HOST" \\' d`, ["a", 'b "$HOST" \\', "d"]],
    ['bind "$HOST:80"', ["bind", "10.0.0.1:80"]],
    [`bind "\${HOST}:80"`, ["bind", "10.0.0.1:80"]],
    [`bind \${HOST}:80 $HOST`, ["bind", `\${HOST}:80`, "$HOST"]],
    [`bind "\${NOT-:81}"`, ["bind", ":81"]],
    [`bind "\${EMPTY-:81}" x`, ["bind", "", "x"]],
    [`bind "\${NOT}"`, ["bind", ""]],
    ['a "\\$HOST \\"b\\" \\x"', ["a", '$HOST "b" \\x']],
    [`a "\${LIST[*]}" "\${LIST}"`, ["a", "ssl", "check", "ssl check"]],
    ['a "never ends', ["a", "never ends"]],
    ["bind :80\r", ["bind", ":80"]],
    ['a"b"c ""', ["abc", ""]],
  ] as const)("tokenises %j as %j", ([line, words]) => {
    expect(tokenizeHaproxyLine(line, variables)).toEqual(words);
  });
});

const sample = `# a file
global
    maxconn 1900
    setenv SOCKETS /run/haproxy
    stats socket ipv4@127.0.0.1:9999 level admin
    stats socket "$SOCKETS/read.sock" level operator
    stats socket "\${SOCKETS}/admin.sock" mode 600 level admin
    server-state-base /var/lib
    server-state-file states

defaults
    http-reuse never
    default-server check weight 50

frontend users
    bind "\${BIND-:80}"
    bind :443 ssl crt /etc/certs

backend web
    server own 10.9.9.9:80
    # gossipd begin web
    server s01 10.0.0.1:80 weight 100 check # web1
    server s02 127.0.0.1:1 disabled
    # gossipd format=2 owns=s01..s02
    # gossipd end web
    server last 10.9.9.8:80 backup

defaults other
    http-reuse safe

listen db from other
    bind 127.0.0.1:5432
    # gossipd begin db
    # gossipd end db
`;

describe("ParsedHaproxyConfig", () => {
  const config = new ParsedHaproxyConfig(sample, { variables: {} });

  test("finds the admin socket, the state file and maxconn", () => {
    expect(config.statsSocket).toBe("/run/haproxy/admin.sock");
    expect(config.stateFile).toBe("/var/lib/states");
    expect(config.maxconn).toBe(1900);
  });

  test("expands environment variables in bind directives", () => {
    const binds = (variables: Record<string, string>): string[] =>
      new ParsedHaproxyConfig(sample, { variables }).binds.map(({ words }) => words[1] ?? "");
    expect(binds({})).toEqual([":80", ":443", "127.0.0.1:5432"]);
    expect(binds({ BIND: "10.0.0.5:8080" })[0]).toBe("10.0.0.5:8080");
  });

  test("inherits settings, but not bind directives, from HAProxy's other config files", () => {
    const text = "backend web\n    # gossipd begin web\n    # gossipd end web\n";
    const before = ["global\n    stats socket /run/one\ndefaults\n    http-reuse never\n"];
    const after = ["frontend users\n    bind :80\nbackend web\n    server a 10.0.0.1:80\n"];
    const parsed = new ParsedHaproxyConfig(text, { before, after });
    expect(parsed.statsSocket).toBe("/run/one");
    expect(parsed.binds).toEqual([]);
    const [location] = parsed.locatePools(["web"], "web.cfg");
    expect(location?.section.line).toBe(1);
    expect(location && findEffectiveDirective(location.section, "http-reuse")?.words).toEqual([
      "http-reuse",
      "never",
    ]);
    expect(listDeclaredServers(parsed).map(({ name }) => name)).toEqual(["a"]);
  });

  test("locates each pool in the section that contains its markers", () => {
    const locations = config.locatePools(["db", "web"], "haproxy.cfg");
    expect(locations.map(({ pool, section }) => [pool, section.keyword, section.name])).toEqual([
      ["db", "listen", "db"],
      ["web", "backend", "web"],
    ]);
    expect(locations[1]?.lines.map(({ name, node }) => [name, node])).toEqual([
      ["s01", "web1"],
      ["s02", undefined],
    ]);
    expect(
      [...(locations[1]?.lineNumbers ?? [])].map((line) => sample.split("\n")[line - 1]),
    ).toEqual([
      "    server s01 10.0.0.1:80 weight 100 check # web1",
      "    server s02 127.0.0.1:1 disabled",
    ]);
  });

  test("looks up a setting in its own section first and falls back to the defaults section", () => {
    const [web, db] = config.backends;
    expect(web && findEffectiveDirective(web, "http-reuse")?.words[1]).toBe("never");
    expect(db && findEffectiveDirective(db, "http-reuse")?.words[1]).toBe("safe");
    expect(web && findEffectiveDirective(web, "balance")).toBeUndefined();
  });

  test("applies default-server options to servers", () => {
    expect(
      listDeclaredServers(config).map(({ name, ip, weight, checked, disabled }) => ({
        name,
        ip,
        weight,
        checked,
        disabled,
      })),
    ).toEqual([
      { name: "own", ip: "10.9.9.9", weight: 50, checked: true, disabled: false },
      { name: "s01", ip: "10.0.0.1", weight: 100, checked: true, disabled: false },
      { name: "s02", ip: "127.0.0.1", weight: 50, checked: true, disabled: true },
      { name: "last", ip: "10.9.9.8", weight: 50, checked: true, disabled: false },
    ]);
  });
});

test("parses host names, IPv6 addresses, missing ports and server-template", () => {
  const config = new ParsedHaproxyConfig(
    `backend b
    server a web.example:80
    default-server no-check agent-check
    server b [2001:DB8::1]:80 check
    server c 2001:db8::2:80
    server d ipv4@10.0.0.1
    server-template t 2-3 srv.example:90
`,
    {},
  );
  expect(
    listDeclaredServers(config).map(({ name, host, ip, port }) => [name, host, ip, port]),
  ).toEqual([
    ["a", "web.example", undefined, 80],
    ["b", "2001:DB8::1", "2001:db8::1", 80],
    ["c", "2001:db8::2", "2001:db8::2", 80],
    ["d", "10.0.0.1", "10.0.0.1", 0],
    ["t2", "srv.example", undefined, 90],
    ["t3", "srv.example", undefined, 90],
  ]);
  expect(
    listDeclaredServers(config).map(({ checked, agentChecked }) => [checked, agentChecked]),
  ).toEqual([
    [false, false],
    [true, true],
    [false, true],
    [false, true],
    [false, true],
    [false, true],
  ]);
});

test("locates a pool by backend name in a file without markers", () => {
  const config = new ParsedHaproxyConfig(
    "backend web\n  balance random\n  server a 10.0.0.1:80\r\n",
    {
      variables: {},
    },
  );
  const [location] = config.locatePools(["web"], "haproxy.cfg");
  expect(location?.lines.map(({ name }) => name)).toEqual(["a"]);
  expect([...(location?.lineNumbers ?? [])]).toEqual([3]);
});

test.for([
  [
    "frontend users\n# gossipd begin\n# gossipd end\n",
    'haproxy.cfg, line 2: the markers for pool web are in "frontend users"; move them into a backend or listen section',
  ],
  [
    "# gossipd begin\n# gossipd end\nbackend web\n",
    "haproxy.cfg, line 1: the markers for pool web are before the first section; move them into a backend or listen section",
  ],
  [
    "backend other\n",
    'haproxy.cfg has no markers or backend for pool web; add the lines "# gossipd begin web" and "# gossipd end web" around its servers',
  ],
] as const)("reports a pool that is not in a backend: %j", ([text, message]) => {
  expect(() =>
    new ParsedHaproxyConfig(text, { variables: {} }).locatePools(["web"], "haproxy.cfg"),
  ).toThrow(new OperatorError(message));
});
