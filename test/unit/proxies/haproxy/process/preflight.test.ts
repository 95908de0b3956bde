import { createServer } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import {
  computeEffectiveBinds,
  excludeBindDirectives,
  formatBindKey,
  parseBindAddresses,
  rejectBindChanges,
  verifyNewBindsAvailable,
} from "../../../../../src/proxies/haproxy/config/binds.ts";
import { ParsedHaproxyConfig } from "../../../../../src/proxies/haproxy/config/parsed-config.ts";
import {
  checkFileDescriptorLimit,
  estimateFileDescriptors,
} from "../../../../../src/proxies/haproxy/process/config-validation.ts";
import { summarizeHaproxyAlerts } from "../../../../../src/proxies/haproxy/runtime/responses.ts";
import { eventually } from "../../../../support/harness/waiting.ts";

const file = "/etc/haproxy/haproxy.cfg";
const withBinds = (...binds: string[]): ParsedHaproxyConfig =>
  new ParsedHaproxyConfig(`frontend f\n${binds.map((bind) => `  bind ${bind}\n`).join("")}`, {});

describe("bind directives", () => {
  test.for<[string, string[]]>([
    [":80", ["0.0.0.0 80"]],
    ["*:80", ["0.0.0.0 80"]],
    ["10.0.0.1:80,10.0.0.2:81", ["10.0.0.1 80", "10.0.0.2 81"]],
    ["10.0.0.1:80-82", ["10.0.0.1 80", "10.0.0.1 81", "10.0.0.1 82"]],
    [":::80", [":: 80"]],
    ["[2001:DB8::1]:80", ["2001:db8::1 80"]],
    ["ipv6@:80", [":: 80"]],
    ["ipv4@10.0.0.1:80", ["10.0.0.1 80"]],
    ["/run/web.sock", []],
    ["unix@/run/web.sock", []],
    ["abns@web", []],
    ["quic4@:443", []],
    ["10.0.0.1:80 transparent", []],
    ["10.0.0.1:80 interface eth0", []],
    ["10.0.0.1", []],
    [":0", []],
  ])("parses bind %s as %j", ([bind, addresses]) => {
    const [line] = withBinds(bind).binds;
    const found = line === undefined ? [] : parseBindAddresses(line);
    expect(found.map(({ host, port }) => `${host} ${port}`)).toEqual(addresses);
  });

  test("excludeBindDirectives removes only one occurrence of a duplicated bind directive per match", () => {
    const { binds } = withBinds(":80", ":80", ":81");
    expect(excludeBindDirectives(binds, withBinds(":80").binds).map(formatBindKey)).toEqual([
      "bind :80",
      "bind :81",
    ]);
  });

  test("rejects a config that adds or removes a bind directive, but accepts reordering", () => {
    const live = withBinds(":80", ":81").binds;
    expect(() => rejectBindChanges(withBinds(":81", ":80").binds, live, file)).not.toThrow();
    expect(() => rejectBindChanges(withBinds(":80", ":81", ":82 ssl").binds, live, file)).toThrow(
      `${file}, line 4: "bind :82 ssl" was added; set "allow_bind_changes" to true to allow reloads that change bind lines`,
    );
    expect(() => rejectBindChanges(withBinds(":80").binds, live, file)).toThrow(
      `"bind :81" was removed`,
    );
  });

  test("computeEffectiveBinds returns the new bind directives only if HAProxy already listens on their ports", () => {
    const effective = (next: ParsedHaproxyConfig, ...ports: number[]): string[] =>
      computeEffectiveBinds(withBinds(":80", ":81").binds, next.binds, new Set(ports)).map(
        formatBindKey,
      );
    const next = withBinds(":80", ":82");
    expect(effective(next, 80, 82)).toEqual(["bind :80", "bind :82"]);
    expect(effective(next, 80, 81)).toEqual(["bind :80", "bind :81"]);
    // A change of options is not visible in the listening ports.
    expect(effective(withBinds(":80 ssl", ":81"), 80, 81)).toEqual(["bind :80", "bind :81"]);
    expect(computeEffectiveBinds(next.binds, [], undefined)).toEqual(next.binds);
  });

  test("rejects a new bind address that is in use or not local", async () => {
    const server = createServer().listen(0, "127.0.0.1");
    onTestFinished(() => void server.close());
    const address = await eventually("it listens", () => server.address() ?? undefined);
    const port = typeof address === "string" ? 0 : address.port;
    const { binds } = withBinds(`127.0.0.1:${port}`);
    await expect(verifyNewBindsAvailable(binds, [], file)).rejects.toThrow(
      `${file}, line 2: cannot listen on 127.0.0.1:${port}: address already in use`,
    );
    await expect(
      verifyNewBindsAvailable(withBinds("192.0.2.1:80").binds, [], file),
    ).rejects.toThrow("cannot listen on 192.0.2.1:80: address not available on this host");
    // An address that HAProxy itself holds is fine, because the new process shares it.
    await verifyNewBindsAvailable(binds, withBinds(`:${port}`).binds, file);
    server.close();
    await eventually("it is free", async () =>
      verifyNewBindsAvailable(binds, [], file).then(
        () => true,
        () => false,
      ),
    );
  });
});

describe("file descriptor estimate", () => {
  const createConfig = (maxconn: string, servers: number, extra = ""): ParsedHaproxyConfig =>
    new ParsedHaproxyConfig(
      `global\n${maxconn}\n${extra}\nbackend b\n${Array.from({ length: servers }, (_, index) => `  server s${index} 10.0.0.1:80 check\n`).join("")}`,
      {},
    );

  test("estimates the required file descriptors as the running process's Ulimit-n plus those that the new config adds", () => {
    const running = "Name: HAProxy\nUlimit-n: 441\nMaxsock: 441\nMaxconn: 200\n";
    const live = createConfig("maxconn 200", 3);
    expect(estimateFileDescriptors(running, live, live)).toBe(441);
    expect(estimateFileDescriptors(running, live, createConfig("maxconn 300", 3))).toBe(641);
    expect(estimateFileDescriptors(running, live, createConfig("maxconn 200", 13))).toBe(451);
    expect(estimateFileDescriptors(running, live, createConfig("", 13))).toBeUndefined();
    expect(
      estimateFileDescriptors(running, live, createConfig("maxconn 900", 3, "no strict-limits")),
    ).toBeUndefined();
  });

  test("rejects a configuration that would exceed the file descriptor limit", () => {
    expect(() => checkFileDescriptorLimit(2_000, 2_000, file)).not.toThrow();
    expect(() => checkFileDescriptorLimit(2_000, undefined, file)).not.toThrow();
    expect(() => checkFileDescriptorLimit(2_001, 2_000, file)).toThrow(
      `${file} needs about 2001 file descriptors (2 per connection in maxconn, 1 per health-checked server), but HAProxy's limit is 2000; lower maxconn, or raise the limit (LimitNOFILE, ulimit -Hn) and restart HAProxy`,
    );
  });

  test("returns no estimate if the show info output lacks the required values", () => {
    const live = createConfig("maxconn 200", 3);
    expect(estimateFileDescriptors("Permission denied", live, live)).toBeUndefined();
  });
});

test("summarizeHaproxyAlerts keeps the alert lines and substitutes the real file name", () => {
  const output = `[NOTICE]   (17) : haproxy version is 2.6.12
[NOTICE]   (17) : path to executable is /usr/sbin/haproxy
[WARNING]  (17) : config : something harmless
[ALERT]    (17) : config : parsing [/etc/haproxy/.staged:20] : unknown keyword 'garbage' in 'backend' section
[ALERT]    (17) : config : Error(s) found in configuration file : /etc/haproxy/.staged
[ALERT]    (17) : config : Fatal errors found in configuration.
`;
  expect(summarizeHaproxyAlerts(output, "/etc/haproxy/.staged", file)).toBe(
    `parsing [${file}:20] : unknown keyword 'garbage' in 'backend' section`,
  );
  expect(summarizeHaproxyAlerts("", "x", file)).toBe("no output");
  expect(summarizeHaproxyAlerts("Segmentation fault\n", "x", file)).toBe("Segmentation fault");
  const many = Array.from({ length: 9 }, (_, index) => `[ALERT] (1) : config : fault ${index}`);
  expect(summarizeHaproxyAlerts(many.join("\n"), "x", file)).toBe(
    "fault 0; fault 1; fault 2; and 6 more",
  );
});
