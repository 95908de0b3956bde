import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Agent } from "../../support/agent/agents.ts";
import { createTempDir } from "../../support/harness/temp-dir.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingNamespaces, missingPrograms } from "../../support/system/programs.ts";
import { type Host, Network } from "../../traffic/support/network.ts";

const programs = [
  "dnsmasq",
  "unbound",
  "musl-gcc",
  "go",
  "nginx",
  "caddy",
  "java",
  "systemd-resolved",
];
const shouldSkip = missingPrograms(...programs).length > 0 || missingNamespaces() !== undefined;

const webAddresses = "10.77.0.11 10.77.0.12";

/**
 * A script that resolves a name through the given server, or through the system resolver if the
 * server is empty.
 */
const lookupScript = `
const { lookup, Resolver } = require("node:dns").promises;
const [server, name, timeout = 30000] = process.argv.slice(1);
const resolver = new Resolver({ timeout: Number(timeout), tries: 1 });
if (server !== "") resolver.setServers([server]);
const found = server === "" ? lookup(name, { all: true }).then((all) => all.map((one) => one.address))
  : resolver.resolve4(name);
found.then((all) => console.log(all.sort().join(" ")), (error) => console.log(error.code));`;

/** A web server script that responds with the local address of the connection. */
const webServerScript = `require("node:http").createServer((request, response) =>
  response.end(request.socket.localAddress)).listen(8080, "0.0.0.0")`;

const muslProgram = `
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
int main(int count, char **names) {
  struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *found;
  if (getaddrinfo(names[1], 0, &hints, &found)) return 1;
  for (; found; found = found->ai_next)
    puts(inet_ntoa(((struct sockaddr_in *) found->ai_addr)->sin_addr));
}`;

const goProgram = `package main
import ("fmt"; "net"; "os")
func main() {
  _, records, err := net.LookupSRV(os.Args[1], "tcp", "gossipd")
  if err != nil { fmt.Println(err); return }
  for _, one := range records {
    ips, _ := net.LookupHost(one.Target)
    fmt.Println(ips[0], one.Port)
  }
}`;

const javaProgram = `class Names {
  public static void main(String[] names) throws Exception {
    for (var one : java.net.InetAddress.getAllByName(names[0])) System.out.println(one.getHostAddress());
  }
}`;

/**
 * Starts systemd-resolved with a private /run. It runs as `nobody`, because as root it would look
 * up a user that only its package creates.
 */
const resolvedScript = `mount -t tmpfs none /run
install -d -o nobody /run/systemd/resolve /run/systemd/resolved.conf.d
printf '%s\\n' '[Resolve]' DNS=127.0.0.1:8600 'Domains=~gossipd' DNSSEC=no \\
  FallbackDNS= LLMNR=no MulticastDNS=no >/run/systemd/resolved.conf.d/gossipd.conf
rights=+net_bind_service,+net_raw,+setpcap
SYSTEMD_LOG_LEVEL=warning exec setpriv --reuid nobody --inh-caps $rights --ambient-caps $rights systemd-resolved`;

describe.skipIf(shouldSkip)("DNS clients and resolvers from the manual", () => {
  const directory = createTempDir("dns");
  const agents: Agent[] = [];
  const children: ChildProcess[] = [];
  let network: Network;
  let host: Host;
  let etc: string;

  const writeFixture = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };

  /**
   * Runs a program in the members' network namespace and returns the words of its output, sorted.
   */
  const runSorted = (...argv: readonly string[]): string => {
    const [first = "", ...rest] = [...host.within, ...argv];
    const text = execFileSync(first, rest, { encoding: "utf8", cwd: directory });
    return text.split(/\s+/).filter(Boolean).sort().join(" ");
  };

  const resolveAddresses = (server: string, name = "web.gossipd"): string =>
    runSorted(process.execPath, "-e", lookupScript, server, name);

  /** Starts a process that runs until the suite ends. */
  const startDaemon = (...argv: readonly string[]): void => {
    const [first = "", ...rest] = [...host.within, ...argv];
    const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin:/sbin` };
    children.push(
      spawn(first, rest, { cwd: directory, env, stdio: ["ignore", "ignore", "inherit"] }),
    );
  };

  const start = async (name: string, ip: string, ...args: string[]): Promise<Agent> => {
    const within = host.within;
    const agent = await Agent.start({ kind: "gossipd", name, ip, within, args });
    agents.push(agent);
    return agent;
  };

  beforeAll(async () => {
    network = new Network(2, { net: "10.77.0" });
    host = network.host(0);
    const name = host.within.at(-1) as string;
    etc = join("/etc/netns", name);
    mkdirSync(etc, { recursive: true });
    writeFileSync(join(etc, "resolv.conf"), "nameserver 127.0.0.1\n");
    for (const ip of webAddresses.split(" ")) {
      execFileSync("ip", ["-n", name, "addr", "add", `${ip}/24`, "dev", "eth0"]);
    }
    const dns = ["127.0.0.1:53", "127.0.0.1:8600"].map((address) => `-dns-addr=${address}`);
    await start("here", "10.77.0.1", "-dns-addr=10.77.0.1:8600", ...dns);
    const member = ["-tag=role=web", "-tag=port=8080", "-join=10.77.0.1"];
    await Promise.all(
      webAddresses.split(" ").map((ip, index) => start(`web${index + 1}`, ip, ...member)),
    );
    startDaemon(process.execPath, "-e", webServerScript);
    await eventually(
      "both members are in DNS",
      () => resolveAddresses("127.0.0.1:8600") === webAddresses,
    );
  });

  afterAll(async () => {
    for (const child of children) child.kill();
    await Promise.all(agents.map((agent) => agent.end()));
    network?.remove();
    for (const path of [directory, etc]) rmSync(path, { recursive: true, force: true });
  });

  test("glibc resolves members with the agent as the only nameserver", () => {
    expect(runSorted("getent", "ahostsv4", "web.gossipd")).toContain("10.77.0.11");
    expect(resolveAddresses("")).toBe(webAddresses);
  });

  test("musl resolves members", () => {
    const source = writeFixture("names.c", muslProgram);
    execFileSync("musl-gcc", ["-static", "-o", join(directory, "names"), source]);
    expect(runSorted("./names", "web.gossipd")).toBe(webAddresses);
  });

  test("Go's resolver, which validates SRV records, resolves members and ports", () => {
    const source = writeFixture("names.go", goProgram);
    const env = { ...process.env, CGO_ENABLED: "0", GO111MODULE: "off" };
    execFileSync("go", ["build", "-o", join(directory, "go-names"), source], { env });
    expect(runSorted("./go-names", "web")).toBe("10.77.0.11 10.77.0.12 8080 8080");
  });

  test("Java resolves members", () => {
    expect(runSorted("java", writeFixture("Names.java", javaProgram), "web.gossipd")).toBe(
      webAddresses,
    );
  });

  test("dnsmasq, unbound and systemd-resolved forward queries and see changes immediately", async () => {
    const rebind = ["--stop-dns-rebind", "--rebind-domain-ok=/gossipd/"];
    const forward = ["--no-resolv", "--server=/gossipd/127.0.0.1#8600"];
    startDaemon(
      "dnsmasq",
      "--keep-in-foreground",
      "--conf-file=/dev/null",
      "--port=5301",
      ...rebind,
      ...forward,
    );
    const config = `server:
  directory: "${directory}"
  chroot: ""
  username: ""
  pidfile: ""
  logfile: "unbound.log"
  port: 5302
  use-caps-for-id: yes
  qname-minimisation-strict: yes
  private-address: 10.0.0.0/8
  do-not-query-localhost: no
  domain-insecure: "gossipd"
  private-domain: "gossipd"
stub-zone:
  name: "gossipd"
  stub-addr: 127.0.0.1@8600
remote-control:
  control-enable: no
`;
    startDaemon("unbound", "-d", "-c", writeFixture("unbound.conf", config));
    startDaemon("unshare", "--mount", "sh", "-ec", resolvedScript);
    const servers = ["127.0.0.1:5301", "127.0.0.1:5302", "127.0.0.53:53"];
    for (const server of servers) {
      await eventually(`${server} answers`, () => resolveAddresses(server) === webAddresses, {
        last: () => resolveAddresses(server),
      });
      expect(resolveAddresses(server, "web2.node.gossipd")).toBe("10.77.0.12");
    }
    await agents[0]?.cli(["maint", "web2"]);
    try {
      await eventually(
        "the agent sees the change",
        () => resolveAddresses("127.0.0.1:8600") === "10.77.0.11",
      );
      expect(servers.map((server) => resolveAddresses(server))).toEqual(
        servers.map(() => "10.77.0.11"),
      );
    } finally {
      await agents[0]?.cli(["ready", "web2"]);
    }
  });

  test("nginx proxies to members through its resolver", async () => {
    const config = `daemon off; master_process off; pid ${directory}/nginx.pid; error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path ${directory}; proxy_temp_path ${directory}; fastcgi_temp_path ${directory};
  uwsgi_temp_path ${directory}; scgi_temp_path ${directory};
  server {
    listen 127.0.0.1:8081;
    resolver 127.0.0.1:8600;
    location / { set $up web.gossipd; proxy_pass http://$up:8080; }
  }
}`;
    startDaemon("nginx", "-c", writeFixture("nginx.conf", config));
    expect(await collectUpstreams(8_081)).toBe(webAddresses);
  });

  test("Caddy proxies to members using the ports from SRV records", async () => {
    const config = `{
  admin off
  log {
    level error
  }
}
http://127.0.0.1:8082 {
  reverse_proxy {
    dynamic srv _web._tcp.gossipd {
      refresh 1s
      resolvers 127.0.0.1:8600
    }
    transport http {
      resolvers 127.0.0.1:8600
    }
  }
}`;
    writeFixture("Caddyfile", config);
    startDaemon("env", `HOME=${directory}`, "caddy", "run");
    expect(await collectUpstreams(8_082)).toBe(webAddresses);
  });

  /**
   * Sends requests to the proxy on `port` until two different upstreams have responded, and returns
   * their addresses.
   */
  async function collectUpstreams(port: number): Promise<string> {
    const fetchScript = `fetch("http://127.0.0.1:${port}/").then((answer) => answer.text()).then(console.log, () => {})`;
    const seen = new Set<string>();
    await eventually("both answer", () => {
      seen.add(runSorted(process.execPath, "-e", fetchScript)).delete("");
      return seen.size > 1;
    });
    return [...seen].sort().join(" ");
  }

  test("a new member joins through SRV records", async () => {
    const late = await start(
      "late",
      "127.0.0.9",
      "-bind=10.77.0.1:7950",
      "-retry-join=_serf._tcp.gossipd",
    );
    await eventually("it has joined", () => late.output.includes("Join: web1 "), {
      last: () => late.output,
    });
  });

  test("ignores queries from a network outside GOSSIPD_DNS_ALLOW", async () => {
    const allowed = ["-bind=10.77.0.1:7951", "-dns-addr=10.77.0.1:8601", "-tag=role=odd"];
    const within = [...host.within, "env", "GOSSIPD_DNS_ALLOW=192.0.2.0/24"];
    const restricted = {
      kind: "gossipd",
      name: "closed",
      ip: "127.0.0.8",
      within,
      args: allowed,
    } as const;
    agents.push(await Agent.start(restricted));
    const [first = "", ...rest] = [...network.host(1).within, process.execPath, "-e", lookupScript];
    const resolveFromPeer = (server: string, timeout: number): string =>
      execFileSync(first, [...rest, server, "here.node.gossipd", `${timeout}`], {
        encoding: "utf8",
      }).trim();
    expect(resolveFromPeer("10.77.0.1:8600", 30_000)).toBe("10.77.0.1");
    expect(resolveFromPeer("10.77.0.1:8601", 1_000)).toBe("ETIMEOUT");
  });
});
