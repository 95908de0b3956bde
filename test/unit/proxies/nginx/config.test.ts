import { expect, test } from "vitest";
import {
  flattenDirectives,
  parseNginxConfig,
} from "../../../../src/proxies/nginx/config-parser.ts";
import { assembleConfig } from "../../../../src/proxies/nginx/config-reader.ts";
import { parseMasterTitle } from "../../../../src/proxies/nginx/launch-info.ts";
import {
  detectNginxCheckTransport,
  findPoolListeners,
} from "../../../../src/proxies/nginx/routes.ts";
import { findNeighbours } from "../../../../src/proxies/nginx/upstreams.ts";
import { connectOnlyTransport, plainTcpTransport } from "../../../../src/rotation/health-check.ts";

test.for([
  ['a b; # c d;\ne{f \'g;}\' "h\\"#";}', ["a b", "e", 'f g;} h"#']],
  ["a b#c $" + "{d}e;", ["a b#c $" + "{d}e"]],
  ["a_by_lua_block { t = { '}' } -- }\n x = [[ } ]] # y } b;", ["a_by_lua_block", "b"]],
  ["} a { b", ["a"]],
] as const)("splits the config %j into directives", ([text, expected]) => {
  const directives = flattenDirectives(parseNginxConfig(text));
  expect(directives.map(({ name, args }) => [name, ...args].join(" "))).toEqual(expected);
});

test.for([
  ["nginx", { program: "nginx" }],
  ["/usr/sbin/nginx -g daemon on; master_process on;", { g: "daemon on; master_process on;" }],
  [
    "nginx -g daemon off; -c /a b/n.conf -p/srv/",
    { g: "daemon off;", c: "/a b/n.conf", p: "/srv/" },
  ],
  ["/my bin/nginx -q -e stderr -qc n.conf", { program: "/my bin/nginx", e: "stderr", c: "n.conf" }],
  ["nginx -c n.conf -g daemon off; pid /ru", { c: "n.conf", g: "daemon off;" }],
] as const)("recovers the options from the master's command line %s", ([command, expected]) => {
  expect(parseMasterTitle(`nginx: master process ${command}`)).toEqual({
    program: expect.any(String),
    ...expected,
  });
});

const block = "# gossipd begin web\nserver 10.0.0.1 weight=9;\n# gossipd end web\n";
const upstream = `upstream app {\n${block}}\n`;
const http = (body: string): string => `http { ${upstream} server { ${body} } }`;
const stream = (body: string): string => `stream { ${upstream} ${body} }`;
const tls = (name?: string) => ({ ...plainTcpTransport, tls: { name } });

test.for([
  [http("location / { proxy_pass http://app$request_uri; }"), plainTcpTransport],
  [http("location / { if ($a) { proxy_pass https://APP/x; } }"), tls()],
  [http("proxy_ssl_server_name on; location / { proxy_pass https://app; }"), tls("app")],
  [
    http("proxy_ssl_name a.test; location / { proxy_ssl_server_name on; proxy_pass https://app; }"),
    tls("a.test"),
  ],
  [http("location / { proxy_pass https://$pool; }"), tls()],
  [http("location / { proxy_pass https://application; }"), connectOnlyTransport],
  [
    http("location / { proxy_pass http://app; } location /s { proxy_pass https://app; }"),
    connectOnlyTransport,
  ],
  [http("location / { proxy_http_version 2; proxy_pass http://app; }"), connectOnlyTransport],
  ...[
    "fastcgi_pass app",
    "uwsgi_pass suwsgi://app",
    "scgi_pass app",
    "grpc_pass grpcs://app",
    "memcached_pass app",
  ].map((pass) => [http(`location / { ${pass}; }`), connectOnlyTransport] as const),
  [stream("proxy_ssl on; server { listen 1; proxy_pass app; }"), { ...tls(), protocol: "tcp" }],
  [
    stream("server { listen 1; proxy_protocol on; proxy_pass app; }"),
    { ...connectOnlyTransport, proxyHeader: 1 },
  ],
  [stream("server { listen 53 udp; proxy_pass app; }"), { ...plainTcpTransport, protocol: "udp" }],
  [stream("server { listen 53 udp; listen 53; proxy_pass app; }"), connectOnlyTransport],
  [
    `${http("location / { proxy_pass http://app; }")} stream { server { proxy_pass app; } }`,
    plainTcpTransport,
  ],
] as const)("derives the check transport from the config %j", ([text, expected]) => {
  expect(detectNginxCheckTransport(parseNginxConfig(text), "web")).toEqual(expected);
});

test("finds the upstream, its other servers and the directives that use it in included files", () => {
  const files = new Map([
    ["/n/nginx.conf", parseNginxConfig("http { include sites/*.conf; }")],
    ["/n/sites/a.conf", parseNginxConfig(`upstream other {\n${block}}`)],
    [
      "/n/sites/b.conf",
      parseNginxConfig("upstream app { server a weight=3; server b backup; include ./pool; }"),
    ],
    ["/n/pool", undefined],
    ["/n/sites/c.conf", parseNginxConfig("server { location / { proxy_pass https://app; } }")],
  ]);
  const config = assembleConfig({ mainFile: "/n/nginx.conf", files }, parseNginxConfig(block));
  expect(detectNginxCheckTransport(config, "web")).toEqual(tls());
  expect(findNeighbours(config, "web")).toEqual({ weights: [3], hasOtherPools: false });
});

test.for([
  ["listen 443 ssl http2;", "", { http2Ports: new Set([443]) }],
  ["listen [::]:81; http2 on;", "", { http2Ports: new Set([81]) }],
  ["listen 81;", "server { listen 10.0.0.1:81 http2; }", { http2Ports: new Set([81]) }],
  ["listen 81;", "server { listen 82 http2; }", { ports: new Set([81]), http2Ports: new Set() }],
  ["listen 81-82; listen localhost;", "", { ports: new Set([81, 82, 80]), isPersistent: false }],
  ["", "keepalive_min_timeout 5s;", { ports: new Set([80, 8000]), isPersistent: true }],
  ["keepalive_min_timeout 0s;", "", { isPersistent: false, hasOtherTransports: false }],
  ["listen 443 quic;", "", { hasOtherTransports: true }],
  ["listen unix:/run/web;", "", { hasOtherTransports: true }],
] as const)("finds a pool's listeners in a server with %j beside %j", ([own, other, expected]) => {
  const server = `server { ${own} location / { proxy_pass http://web; } }`;
  const config = parseNginxConfig(`http { upstream web { server a; } ${server} ${other} }`);
  expect(findPoolListeners(config, "web")).toMatchObject(expected);
});

test("does not count an HTTP/2 listener for a stream upstream of the same name", () => {
  const http = "http { server { listen 443 http2; location / { proxy_pass http://db; } } }";
  const stream = "stream { upstream db { server a:1; } server { listen 5432; proxy_pass db; } }";
  expect(findPoolListeners(parseNginxConfig(`${http} ${stream}`), "db")).toMatchObject({
    ports: new Set([5432]),
    http2Ports: new Set(),
  });
});
