import { expect, test } from "vitest";
import {
  buildDebianCommandLine,
  parseEnvironmentFile,
  parseHaproxyArgs,
} from "../../../../../src/proxies/haproxy/process/command-line.ts";

test.for([
  {
    title: "from the Docker image",
    line: "-W -db -f /usr/local/etc/haproxy/haproxy.cfg",
    read: { configurations: ["/usr/local/etc/haproxy/haproxy.cfg"], flags: ["-W"] },
  },
  {
    title: "from a systemd unit after a reload",
    line: "-Ws -f /etc/haproxy/haproxy.cfg -f conf.d -p /run/haproxy.pid -S /run/master.sock,mode,600 -sf 12 -x sockpair@4",
    read: {
      configurations: ["/etc/haproxy/haproxy.cfg", "conf.d"],
      masterSocket: "/run/master.sock",
      pidFile: "/run/haproxy.pid",
      flags: ["-W"],
    },
  },
  {
    title: "with config files after --",
    line: "-C /etc/haproxy -n 100 -S unix@m.sock -- one.cfg two.cfg",
    read: {
      configurations: ["one.cfg", "two.cfg"],
      folder: "/etc/haproxy",
      flags: ["-n", "100"],
      masterSocket: "m.sock",
    },
  },
  {
    title: "with a TCP master socket",
    line: "-W -S 127.0.0.1:9999 -f a",
    read: { configurations: ["a"], flags: ["-W"] },
  },
  {
    title: "with flags that affect validation",
    line: "-D -q -dr -dW -L lb1 -f a -st 12",
    read: { configurations: ["a"], flags: ["-dr", "-dW", "-L", "lb1"] },
  },
  { title: "with a missing -f argument", line: "-f", read: { configurations: [] } },
])("parses an HAProxy command line ($title)", ({ line, read }) => {
  const defaults = { flags: [], folder: undefined, masterSocket: undefined, pidFile: undefined };
  expect(parseHaproxyArgs(line.split(" "))).toEqual({ ...defaults, ...read });
});

test("applies /etc/default/haproxy to Debian's command line", () => {
  const text = `# Defaults file for HAProxy
#CONFIG="/etc/haproxy/haproxy.cfg"
export CONFIG='/srv/haproxy.cfg'
EXTRAOPTS="-de  -m 16"
`;
  expect(buildDebianCommandLine(parseEnvironmentFile(text))).toEqual([
    "-f",
    "/srv/haproxy.cfg",
    "-p",
    "/run/haproxy.pid",
    "-de",
    "-m",
    "16",
  ]);
  expect(buildDebianCommandLine({}).slice(-2)).toEqual(["-S", "/run/haproxy-master.sock"]);
});
