import { chmodSync, mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { type AgentConfig, loadConfig } from "../../../../src/agent/config/config.ts";
import { tempDir } from "../../../support/temp-dir.ts";

/** Loads a configuration from `-flag=value` arguments and `NAME=value` variables. */
function load(...words: readonly string[]): AgentConfig & { errors: string[] } {
  const pairs = words.map((word) => word.split(/=(.*)/s, 2) as [string, string]);
  const flags = pairs
    .filter(([name]) => name.startsWith("-"))
    .map(([name, value]) => ({ flag: name.slice(1), value }));
  const environment = Object.fromEntries(pairs.filter(([name]) => !name.startsWith("-")));
  const errors: string[] = [];
  const config = loadConfig({ flags, environment }, ({ message }) => errors.push(message));
  return { ...config, errors };
}

test.for([
  ["-tag=role=web,port=8080", 'sets the single tag "role" to "web,port=8080"; repeat -tag'],
  ["GOSSIPD_TAGS=role=web port=8080", "separate tags with commas"],
  ["GOSSIPD_TAGS=role=web;port=8080", "separate tags with commas"],
  ["GOSSIPD_TAGS=role = web", 'tag name "role " starts or ends with whitespace'],
  ["GOSSIPD_TAGS=role=web,role=api", '"role=web" is overridden by "role=api"'],
  ['GOSSIPD_TAGS={"a":"1","a":"2"}', 'GOSSIPD_TAGS: duplicate key "a"'],
  ["-tag=role==web", 'starts with "="'],
  ["-tag=Role=web", "only in letter case"],
  ["-tag=role=", "expected a single name"],
  ["-tag=role=web,api", "expected a single name"],
  ["GOSSIPD_TAGS=[zone=a]", "contains a separator"],
  ["-rpc-addr=7373", "use HOST:7373"],
  ["-bind=eth0", "use -iface"],
  ["-retry-join=0.0.0.0", "is a wildcard"],
  ["-http-addr=7373", "-http-addr and -rpc-addr both use port 7373"],
  ["-dns-addr=7946", "-dns-addr and -bind both use port 7946"],
  ["-handler-journal=/", "is a directory"],
  ["-tags-file=/nonexistent/tags.json", "does not exist"],
  ['-check-exec=["test", "-e", "a"]', "is a JSON array"],
  ["GOSSIPD_QUERY_SIZE_LIMIT=4", "the unit is bytes"],
  ["GOSSIPD_RPC_AUTH=$TOKEN", "specify the secret directly"],
  ["-tag=role=“web”", "typographic quotes"],
  ["-tag=role=web\u200b", '"web\\u200b" of the tag "role" contains a control character'],
  ["-tag=port=8080/tcp", "an integer from 1 to 65535"],
  ["-tag=weight=0.5", "an integer from 0 to 256"],
  ["-tag=lb_addr=10.0.0.1:80", "an IP address without a port"],
  ["-tag=state=Ready", "any other value means maintenance"],
  ["-node=-rejoin", "the next flag (-rejoin) is used as the value"],
  ["GOSSIPD_NODE_NAME=web1\r", "whitespace or a line break; remove it (environment GOSSIPD_NODE"],
  ["GOSSIPD_NODE_NAME=$(POD_NAME)", "not expanded"],
  ["GOSSIPD_NODE_NAME=web1 # first", "contains a comment"],
  ["-snapshot=~/snapshot", 'starts with "~"'],
  ["-advertise=7946", "is treated as a host, not as a port"],
  ["-advertise=fd00::1:7946", "use [fd00::1]:7946"],
  ["-advertise=010.0.0.1", "not a valid IPv4 address"],
  ["-bind=127.0.0.1:", "empty port"],
  ["-retry-join=a,b", "is treated as a single address"],
  ["GOSSIPD_RETRY_JOIN=a b", "is treated as a single address"],
  ["-retry-join=http://a:7946", "is a URL"],
  ["-retry-join=10.0.0.1/24", "CIDR notation"],
  ["-retry-join=name/10.0.1", "not a valid IPv4 address"],
  ["-retry-join=10.0.0.1:7373", "default RPC port"],
  ["-retry-join=provider=aws", "exec=COMMAND"],
  ["-role=web,api", "expected a single name"],
  ["-role=web port=8080", "expected a single name"],
  ["GOSSIPD_ROLE=web;port=8080", "expected a single name"],
  ["-role=-rejoin", "the next flag (-rejoin) is used as the value"],
  ["-advertise=224.0.0.1", "multicast, broadcast or reserved"],
  ["-advertise=0.0.125.1", "multicast, broadcast or reserved"],
  ["-retry-join=[ff02::1]:7946", "multicast, broadcast or reserved"],
  ["-retry-join=::", "is a wildcard"],
  ["-http-addr=7380:7380", "number where the host should be"],
  ["GOSSIPD_HTTP_HOSTS=ui.example.com:7380", "without a scheme or port"],
  ["GOSSIPD_HTTP_HOSTS=*.example.com", "wildcards are not supported"],
  ["-check-http=health", "is treated as a host name"],
  ["-check-http=8080/a,8081/b", "is treated as a single URL"],
  ['GOSSIPD_DNS_SERVICES={"a":"role:web"}', "use KEY=VALUE"],
  ["GOSSIPD_RECONNECT_TIMEOUT=0", "0 is treated as unset, so the value remains 24h0m0s"],
  ["-event-handler=state:role=web, zone=a=x", 'name " zone" starts or ends with whitespace'],
  ["-event-handler=state:role=web zone=a=x", "everything after it is run as the script"],
  ["-event-handler=state:role=web;zone=a=x", "separate tags with commas"],
  ["-event-handler=state:role!=web=x", "cannot be negated"],
  ["-event-handler=state:role=web|api=x", "matched literally"],
  ["-event-handler=user: deploy=x", "whitespace"],
  ["-event-handler=user:deploy*=x", "not a wildcard"],
  ["-event-handler=member-join:./join.sh", "is run as a command"],
  ["-event-handler=member-join=", "is empty"],
  ["-event-handler=member-join=a.sh,member-leave=b.sh", "second handler"],
  ["-event-handler=member-join=a.sh background:member-leave=b.sh", "second handler"],
  ["-event-handler=backgroud:member-join=x", 'did you mean "background:"?'],
  ["-event-handler=member-join,background:user=x", "write it once, before the first filter"],
  ["-event-handler=member-join, Member_Leave=x", 'did you mean "member-leave"?'],
] as const)("warns about %j", ([word, expected]) => {
  expect(load(word).mistakes).toContainEqual(expect.stringContaining(expected));
});

test.for([
  "0x7f000001",
  "2130706433",
  "10.0.0.x",
  "10.0.0.1-5",
  "10.0.0.1.7946",
  "web..example.com",
  "-web",
  "web*",
  "root@web1",
  "web1|web2",
  "<seed>",
  "web1:7946/udp",
  "dns+web.example.com",
  "dnssrv+_gossip._tcp.example.com:7946",
])("warns about the malformed address %j in every gossip address setting", (address) => {
  for (const flag of ["-bind", "-advertise", "-join", "-retry-join"])
    expect(load(`${flag}=${address}`).mistakes).toEqual([expect.stringMatching(/is not a valid/)]);
});

test("warns that an SRV name needs no dnssrv+ prefix", () => {
  expect(load("-retry-join=dnssrv+_serf._tcp.web").mistakes).toEqual([
    expect.stringContaining("redundant prefix; use _serf._tcp.web"),
  ]);
});

test.for([
  "web1",
  "WEB1.example.com.",
  "project_web_1:7946",
  "web.1",
  "10.0.0.1.example.com",
  "3f2a9c81d0b7",
  "123456789012",
  "240.0.0.1",
  "::ffff:10.0.0.1",
  "[fe80::1%eth0]:7946",
])("accepts the address %j in every gossip address setting", (address) => {
  for (const flag of ["-bind", "-advertise", "-join", "-retry-join"])
    expect(load(`${flag}=${address}`).mistakes).toEqual([]);
});

test.for([
  ["-role=web,port=8080", "expected a single name"],
  ["-tag=role=web,port=8080", "repeat -tag"],
  ["-tag=port=8080,role=web", "repeat -tag"],
  ["GOSSIPD_TAGS=role=web;port=8080", "separate tags with commas"],
  ['GOSSIPD_TAGS={"role":"web,port=8080"}', "expected a single name"],
] as const)("warns only once about the combined tags in %j", ([word, expected]) => {
  expect(load(word).mistakes).toEqual([expect.stringContaining(expected)]);
});

test.for([
  "-role=web",
  "-tag=zones=a,b",
  "-tag=note=two words",
  "-tag=url=http://a/?b=1&c=2",
  "-tag=key=ssh-ed25519 AAAA==",
  "-tag=state=maint",
  "-tag=state=maintenance",
  'GOSSIPD_TAGS={"dn":"cn=a,dc=b"}',
  "GOSSIPD_TAGS=role=web, port=8080,\n",
  "-bind=::",
  "-bind=[::1]:7946",
  "-bind=:7946",
  "-advertise=fd00:10:244::1234",
  "-retry-join=web1/10.0.0.1:7946",
  "-retry-join=_gossip._tcp.example.com",
  "-retry-join=dnssrv+gossip.service.consul",
  '-retry-join=exec=echo "$A", b',
  "-retry-max=0",
  "-rejoin=false",
  "-http-addr=7380",
  "-http-addr=unix:/run/gossipd.sock",
  "-check-tcp=8080",
  "-check-http=8080/health?a=1,2",
  "GOSSIPD_HTTP_TOKEN=a$b{{c",
  'GOSSIPD_DNS_SERVICES={"a":"role=web, zone in (a,b),!lb=\\"*\\"","b":"*"}',
  "-event-handler=state:role=web,zone=us east=A_SCRIPT",
  "-event-handler=state:role=web=A=1 ./update.sh",
  '-event-handler=user:deploy,query=psql user=a "$SERF_EVENT" # comment',
  "-event-handler=user-sync.sh",
])("does not warn about %j", (word) => {
  expect(load(word)).toMatchObject({ mistakes: [], errors: [] });
});

test("uses a value unchanged even if it causes a warning", () => {
  const { settings } = load("-tag=role=web,port=8080", "GOSSIPD_RPC_AUTH=token\n");
  expect(settings).toMatchObject({
    tags: new Map([["role", "web,port=8080"]]),
    rpcAuth: "token\n",
  });
});

test.for([
  "GOSSIPD_RPC_AUTH=hunter2\n",
  "GOSSIPD_HTTP_TOKEN=Bearer hunter2",
  "-node=-encrypt=hunter2",
  "-check-http=http://user:hunter2@host/a b",
  "-event-handler=member-join notify --token hunter2",
  "-check-http=http://a/health,http://user:hunter2@b/health",
  "-check-http=user:hunter2$word@host/health",
  "-check-http=http://user:hunter2/ ?x@host/health",
  "-check-http=http://host/a b?mail=a@hunter2",
  "-check-http=8080?token=hunter2",
  "-check-http=8080/health -H Authorization:hunter2",
  "-check-tcp=redis://:hunter2@host:6379",
  "-retry-join=provider=aws secret_access_key=hunter2",
  "-node=web1 # GOSSIPD_ENCRYPT=hunter2",
  "-tag=db=postgres://user:hunter2@$HOST/app",
  "-event-handler=user:deploy ./notify --token hunter2 --level=1",
  "-event-handler=state:role=web;./notify --token hunter2 --level=1",
])("warns about %j without revealing the secret", (word) => {
  expect(load(word).mistakes).toEqual([expect.not.stringContaining("hunter2")]);
});

test.for([
  ["GOSSIPD_HTTP_TOKEN=token\r\n", { httpToken: "token" }],
  ["GOSSIPD_ADVERTISE=10.0.0.1\n", { advertise: "10.0.0.1" }],
  ["GOSSIPD_RETRY_INTERVAL=5s\r", { retryInterval: 5_000 }],
  ["GOSSIPD_ENABLE_COMPRESSION=false ", { compression: false }],
  ["-profile=WAN", { profile: "wan" }],
] as const)("reads %j as intended", ([word, settings]) => {
  expect(load(word)).toMatchObject({ settings, mistakes: [], errors: [] });
});

test("warns about a variable in the wrong letter case", () => {
  expect(load("gossipd_node_name=a").warnings).toEqual([
    expect.stringContaining("did you mean GOSSIPD_NODE_NAME?"),
  ]);
});

test.for([
  [["GOSSIPD_REPLAY_ON_JOIN=true", "-replay=false"], "false is treated as unset"],
  [["-role=web", "-role=api"], "only the last value is used"],
  [["-role=web", "-tag=role=api"], '"web" overrides the tag "role=api"'],
  [["-lb=a.json", "-lb=b.json"], "only the last value is used"],
  [["-protocol=2", "-tag=zone=a"], "supports only the role tag"],
] as const)("warns about the ignored part of %j", ([words, expected]) => {
  expect(load(...words).mistakes).toEqual([expect.stringContaining(expected)]);
});

test.for([
  [["10.0.0.2", "10.0.0.3"], 'the argument "10.0.0.2" and 1 more argument are ignored'],
  [["./server"], 'to start an application, use "gossipd run"'],
  [[Buffer.alloc(16).toString("base64")], "the argument (hidden) is ignored"],
] as const)("warns about the positional arguments %j", ([positionals, expected]) => {
  expect(loadConfig({ flags: [], positionals, environment: {} }).mistakes).toEqual([
    expect.stringContaining(expected),
  ]);
});

test.for([
  [0o600, []],
  [0o640, []],
  [0o644, [expect.stringContaining("is world-readable (mode 0644); run: chmod 600 ")]],
  [0o602, [expect.stringContaining("is world-writable")]],
] as const)("checks a keyring file with the mode %i", ([mode, expected]) => {
  const path = join(tempDir({ keys: "[]" }), "keys");
  chmodSync(path, mode);
  expect(load(`-keyring-file=${path}`).mistakes).toEqual(expected);
});

describe("configuration directories", () => {
  test.for([
    [{ "agent.yaml": "" }, "no file is loaded from this directory (ignored: agent.yaml)"],
    [{ "agent.conf": "" }, "no file is loaded"],
    [{ "a.json": "{}", "b.JSON": "{}" }, "some files are not loaded"],
    [{ "a.json": '{"dns_services": {}}', "b.json": '{"dns_services": {}}' }, "a.json is ignored"],
  ] as const)("warns about a directory with %j", ([files, expected]) => {
    expect(load(`-config-dir=${tempDir(files)}`).mistakes).toEqual([
      expect.stringContaining(expected),
    ]);
  });

  test.for([{}, { "gossipd.env": "" }, { "a.json": "{}", "a.json.bak": "", "haproxy.cfg": "" }])(
    "does not warn about a directory with %j",
    (files) => {
      const directory = tempDir(files);
      mkdirSync(join(directory, "lb"));
      expect(load(`-config-dir=${directory}`).mistakes).toEqual([]);
    },
  );

  test.for([
    ["-lb", '{"balancers": []}'],
    ["-lb", '{"load_balancer": {}}'],
    ["-keyring-file", '["key"]'],
    ["-tags-file", '{"role": "web", "zone": "a"}'],
  ] as const)("skips the file of %s, which contains %s", ([flag, text]) => {
    const directory = tempDir({ "agent.json": '{"node_name": "a"}', "other.json": text });
    const link = join(tempDir(), "link");
    symlinkSync(join(directory, "other.json"), link);
    expect(load(`-config-dir=${directory}`, `${flag}=${link}`)).toMatchObject({
      errors: [],
      settings: { nodeName: "a", role: "", loadBalancer: undefined },
    });
  });

  test("does not skip a -lb file that also holds agent settings", () => {
    const directory = tempDir({ "a.json": '{"node_name": "a", "load_balancer": {}}' });
    expect(load(`-config-dir=${directory}`, `-lb=${directory}/a.json`).settings.nodeName).toBe("a");
  });

  test("suggests -lb for a load balancer file that no setting refers to", () => {
    expect(load(`-config-dir=${tempDir({ "lb.json": '{"balancers": []}' })}`).errors).toEqual([
      expect.stringContaining("did you mean to pass this file to -lb?"),
    ]);
  });
});
