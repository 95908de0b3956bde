import { readFileSync } from "node:fs";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { parseAllDocuments } from "yaml";
import manifest from "../../package.json" with { type: "json" };
import { timeUntil } from "../support/harness/waiting.ts";
import { buildImage, type Host, Hosts, toolsImage } from "./image/hosts.ts";
import { docker, gossipdImage } from "./support/engine.ts";
import { recordResult } from "./support/results.ts";

const stack = "image";
const copiedImage = "gossipd-test-image-copied";

let hosts: Hosts;

beforeAll(() => Hosts.prepare());
beforeEach(() => {
  hosts = new Hosts();
});
afterEach(() => hosts.remove());
afterAll(async () => {
  await docker("rmi", copiedImage, toolsImage).catch(() => {});
});

describe("image contents", () => {
  test("adds at most 151 MB to its base, runs as non-root and contains no build tools", async () => {
    const [size, baseSize, user] = await Promise.all([
      docker("image", "inspect", "-f", "{{.Size}}", gossipdImage),
      docker("image", "inspect", "-f", "{{.Size}}", "debian:bookworm-slim"),
      docker("image", "inspect", "-f", "{{.Config.User}}", gossipdImage),
    ]);
    const megabytes = Math.round((Number(size) - Number(baseSize)) / 1_000_000);
    expect(megabytes).toBeLessThanOrEqual(151);
    expect(user).toBe("7946:7946");
    const shell = ["--rm", "--entrypoint", "sh", gossipdImage, "-c"];
    const tools = await docker(
      ...["run", ...shell, "for tool in npm npx gcc make strip tsc; do command -v $tool; done; :"],
    );
    expect(tools).toBe("");
    const licences = await docker("run", ...shell, "ls /usr/local/lib/gossipd/licences");
    expect(licences.split("\n")).toEqual(expect.arrayContaining(["gossipd", "tini"]));
    process.stdout.write(`image: ${megabytes} MB on top of its base\n`);
  });

  test("can be copied into another image with one COPY instruction", async () => {
    await buildImage(copiedImage, [
      "FROM debian:bookworm-slim",
      `COPY --from=${gossipdImage} /usr/local /usr/local`,
      'HEALTHCHECK --interval=1s CMD ["gossipd", "health"]',
      'CMD ["gossipd", "agent"]',
    ]);
    const host = await hosts.start("copied", { image: copiedImage });
    await timeUntil("Docker reports healthy", async () => (await host.health()) === "healthy");
    const processes = await host.exec("sh", "-c", "cat /proc/1/comm");
    expect(processes).toBe("tini");
  });

  test("starts from the V8 code cache as the default user, without warnings", async () => {
    const home = "/usr/local/lib/gossipd";
    const watch = `const vm = require("node:vm");
      vm.Script = class extends vm.Script {
        constructor(...args) { super(...args); console.log("rejected:", this.cachedDataRejected); }
      };
      process.argv.push("gossipd", "run", "-h");
      require("${home}/start.cjs");`;
    const host = await hosts.start("plain");
    const output = await host.exec(`${home}/node`, "-e", watch);
    expect(output).toContain("rejected: false");
    expect(output).not.toContain("rejected: true");
    await timeUntil(
      "the agent is healthy",
      async () => (await host.tryExec("gossipd", "health")).ok,
    );
    expect(await host.logs()).not.toContain("Warning");
  });

  test("contains the manifest of every dependency, for image scanners", async () => {
    const modules = "/usr/local/lib/gossipd/node_modules";
    const shell = ["run", "--rm", "--entrypoint", "sh", gossipdImage, "-ec"];
    const manifests = Object.keys(manifest.dependencies).map((name) => `${name}/package.json`);
    await docker(...shell, `cd ${modules}; ls ${manifests.join(" ")}`);
  });

  test("loads the dependencies that are not bundled when a feature needs them", async () => {
    const host = await hosts.start("lazy", { command: ["agent", "-http-addr", "7380"] });
    await timeUntil(
      "the agent is healthy",
      async () => (await host.tryExec("gossipd", "health")).ok,
    );
    expect(await host.exec("gossipd", "members", "-name", "(lazy|other)+")).toContain("alive");
    expect(await host.exec("gossipd", "members", "-h")).toContain("-format");
    const scrape = 'fetch("http://127.0.0.1:7380/metrics").then((r) => r.text()).then(console.log)';
    expect(await host.exec("/usr/local/lib/gossipd/node", "-e", scrape)).toContain(
      "# TYPE gossipd_",
    );
  });

  test("runs with a read-only file system and no capabilities", async () => {
    const host = await hosts.start("bare", {
      flags: ["--read-only", "--cap-drop", "ALL", "--security-opt", "no-new-privileges"],
    });
    await timeUntil(
      "the agent is healthy",
      async () => (await host.tryExec("gossipd", "health")).ok,
    );
    expect(await host.exec("id", "-u")).toBe("7946");
  });
});

describe("gossipd health", () => {
  test("reports unhealthy while the state tag is starting and healthy once it is ready", async () => {
    const host = await hosts.start("web", { env: { GOSSIPD_TAGS: "role=web,state=starting" } });
    await timeUntil("the agent responds", async () =>
      (await host.tryExec("gossipd", "health")).output.includes("starting"),
    );
    const starting = await host.tryExec("gossipd", "health");
    expect(starting.ok).toBe(false);
    expect(starting.output).toContain("web is unhealthy: the application is not passing");
    await host.exec("gossipd", "tags", "-set", "state=ready");
    await host.exec("gossipd", "health");
    const times: number[] = [];
    for (let number = 0; number < 5; number += 1) {
      const startedAt = performance.now();
      await host.exec(
        "sh",
        "-c",
        "for _ in 1 2 3 4 5; do gossipd health > /dev/null || exit 1; done",
      );
      times.push((performance.now() - startedAt) / 5);
    }
    await timeUntil("Docker reports healthy", async () => (await host.health()) === "healthy");
    const millis = Math.min(...times);
    recordResult({
      stack,
      scenario: "`gossipd health`",
      measured: "time per call",
      millis,
      targetMillis: 1_000,
    });
  });

  test("reports unhealthy until the agent has joined a seed", async () => {
    const network = await hosts.network("join");
    const web = await hosts.start("web", {
      networks: [network],
      env: { GOSSIPD_RETRY_JOIN: "lb" },
    });
    await timeUntil("the agent responds", async () =>
      (await web.tryExec("gossipd", "health")).output.includes("not joined to the cluster"),
    );
    await hosts.start("lb", { networks: [network] });
    await timeUntil(
      "the agent has joined",
      async () => (await web.tryExec("gossipd", "health")).ok,
    );
  });
});

test("a container configured only through environment variables joins, and leaves gracefully on docker stop", async () => {
  const network = await hosts.network("env");
  const key = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
  const common = { GOSSIPD_ENCRYPT_KEY: key, GOSSIPD_PROFILE: "local" };
  const lb = await hosts.start("lb", {
    networks: [network],
    env: { ...common, GOSSIPD_NODE_NAME: "balancer", GOSSIPD_TAGS: "role=lb" },
  });
  const web = await hosts.start("web", {
    networks: [network],
    env: { ...common, GOSSIPD_TAGS: "role=web,port=8080", GOSSIPD_RETRY_JOIN: "lb" },
  });
  const [lbIp, webIp] = await Promise.all([lb.address(network), web.address(network)]);
  const both = { balancer: `alive ${lbIp}:7946`, web: `alive ${webIp}:7946` };
  await timeUntil("the agents see each other", async () => {
    const views = await Promise.all([lb.members(), web.members()]);
    return views.every((view) => JSON.stringify(view) === JSON.stringify(both));
  });
  expect(await lb.exec("gossipd", "members", "-name=web")).toMatch(/alive\s+port=8080,role=web$/);
  expect(await lb.exec("gossipd", "keys", "-list")).toContain("2/2");
  await expectGracefulStop(web, "Agent stopped");
  await timeUntil("the member has left", async () =>
    ((await lb.members()).web ?? "").startsWith("left"),
  );
});

test("advertises the address of the network that contains the seed", async () => {
  const front = await hosts.network("front");
  const back = await hosts.network("back");
  const lb = await hosts.start("lb", { networks: [back] });
  const env = { GOSSIPD_RETRY_JOIN: "lb" };
  const first = await hosts.start("one", { networks: [front, back], env });
  const second = await hosts.start("other", { networks: [back, front], env });
  const expected = {
    lb: `alive ${await lb.address(back)}:7946`,
    one: `alive ${await first.address(back)}:7946`,
    other: `alive ${await second.address(back)}:7946`,
  };
  await timeUntil(
    "all members have joined",
    async () => Object.keys(await lb.members()).length === 3,
  );
  expect(await lb.members()).toEqual(expected);
  expect(await first.logs()).not.toContain("WARN");
});

test("logs a NAT warning with the observed address, and no warning once the advertise address is corrected", async () => {
  const inside = await hosts.network("inside");
  const outside = await hosts.network("outside");
  const lb = await hosts.start("lb", { networks: [outside] });
  const router = await hosts.start("router", {
    networks: [inside, outside],
    image: "debian:bookworm-slim",
    flags: ["--sysctl", "net.ipv4.ip_forward=1"],
    command: ["sleep", "600"],
  });
  const lbIp = await lb.address(outside);
  const routerIp = await router.address(outside);
  const gateway = await router.address(inside);
  await router.configureNetwork(`iptables -t nat -A POSTROUTING -d ${lbIp} -j MASQUERADE`);
  const env = { GOSSIPD_RETRY_JOIN: lbIp };
  const web = await hosts.start("web", { networks: [inside], env });
  await web.configureNetwork(`ip route replace default via ${gateway}`);
  await timeUntil("the agent logs a warning", async () => (await web.logs()).includes("(NAT)"), {
    timeout: 60_000,
  });
  const webIp = await web.address(inside);
  expect(await web.logs()).toContain(`member=lb advertised=${webIp}:7946 seenAs=${routerIp}`);

  // Follow the warning's advice: forward the port and advertise the router's address.
  for (const protocol of ["tcp", "udp"]) {
    await router.configureNetwork(
      `iptables -t nat -A PREROUTING -d ${routerIp} -p ${protocol} --dport 7946 -j DNAT --to ${webIp}`,
    );
  }
  await docker("rm", "-f", web.name);
  const restarted = await hosts.start("web", {
    networks: [inside],
    env: { ...env, GOSSIPD_ADVERTISE: routerIp },
  });
  await restarted.configureNetwork(`ip route replace default via ${gateway}`);
  await timeUntil(
    "the member has joined",
    async () => (await lb.members()).web === `alive ${routerIp}:7946`,
  );
  // Wait longer than the first agent millis to log its warning.
  await new Promise((resolve) => setTimeout(resolve, 6_000));
  expect(await restarted.logs()).not.toContain("(NAT)");
  expect((await lb.members()).web).toBe(`alive ${routerIp}:7946`);
});

describe("one-way UDP filtering", () => {
  test.for([
    ["in", "INPUT", "no UDP packets are arriving from a member"],
    ["out", "OUTPUT", "outbound UDP to a member is blocked"],
  ] as const)("warns once when %sbound UDP is blocked", async ([, chain, warning]) => {
    const network = await hosts.network("udp");
    const lb = await hosts.start("lb", { networks: [network] });
    const web = await hosts.start("web", {
      networks: [network],
      env: { GOSSIPD_RETRY_JOIN: "lb" },
    });
    const peerFlag = chain === "INPUT" ? "-s" : "-d";
    const lbIp = await lb.address(network);
    await web.configureNetwork(`iptables -A ${chain} ${peerFlag} ${lbIp} -p udp -j DROP`);
    await timeUntil("the agent logs a warning", async () => (await web.logs()).includes(warning));
    const warnings = (await web.logs()).split("\n").filter((line) => line.includes(warning));
    expect(warnings).toHaveLength(1);
  });
});

test("advertises an address on the seed's network and detects blocked UDP when the peer is a Serf agent", async () => {
  const front = await hosts.network("front");
  const back = await hosts.network("back");
  const lb = await hosts.start("lb", {
    networks: [back],
    image: toolsImage,
    command: ["serf", "agent", "-node=lb", "-bind=0.0.0.0"],
  });
  const web = await hosts.start("web", {
    networks: [front, back],
    env: { GOSSIPD_RETRY_JOIN: "lb" },
  });
  const [lbIp, webIp] = await Promise.all([lb.address(back), web.address(back)]);
  const both = { lb: `alive ${lbIp}:7946`, web: `alive ${webIp}:7946` };
  await timeUntil(
    "the member has joined",
    async () => Object.keys(await web.members()).length === 2,
  );
  expect(await web.members()).toEqual(both);
  expect(await lb.exec("serf", "members")).toMatch(new RegExp(`web +${webIp}:7946 +alive`));
  expect((await web.tryExec("gossipd", "health")).output).toBe(
    "web is healthy: 2 members alive; it has no readiness check for an application",
  );
  await web.configureNetwork(`iptables -A INPUT -s ${lbIp} -p udp -j DROP`);
  const warning = "no UDP packets are arriving from a member";
  await timeUntil("the agent logs a warning", async () => (await web.logs()).includes(warning));
});

test("pods from the Kubernetes manifest join, become ready and leave", async () => {
  const network = await hosts.network("pods");
  const { command, env } = readManifestContainer();
  // The stand-in for the application starts to listen when the test creates a file.
  const server = "require('http').createServer((_, response) => response.end()).listen(8080)";
  const application = [
    "/usr/local/lib/gossipd/node",
    "-e",
    `const timer = setInterval(() => { if (require("fs").existsSync("/dev/shm/listen")) { clearInterval(timer); ${server} } }, 50)`,
  ];
  const names = ["web-a", "web-b", "web-c"];
  const key = { GOSSIPD_ENCRYPT_KEY: "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=" };
  const pods = await Promise.all(
    names.map((name) =>
      hosts.start(name, {
        networks: [network],
        env: { ...env, ...key, GOSSIPD_NODE_NAME: name },
        flags: [
          ...["--network-alias", "gossip", "--entrypoint", command[0] ?? ""],
          ...["--read-only", "--cap-drop", "ALL", "--security-opt", "no-new-privileges"],
        ],
        command: [...command.slice(1), ...application],
      }),
    ),
  );
  const [first, second] = pods as [Host, Host, Host];
  await timeUntil("the pod waits for its application", async () =>
    (await first.tryExec("gossipd", "health", "-ready")).output.includes("(state starting)"),
  );
  await Promise.all(pods.map((pod) => pod.exec("sh", "-c", ": >/dev/shm/listen")));
  await timeUntil("all pods are ready", async () => {
    const checks = pods.map((pod) => pod.tryExec("gossipd", "health", "-ready"));
    return (await Promise.all(checks)).every(({ ok }) => ok);
  });
  expect(Object.keys(await first.members())).toEqual(names);
  await first.exec("gossipd", "maint", "web-b");
  const maintained = await second.tryExec("gossipd", "health", "-ready");
  expect(maintained.output).toContain("web-b is not ready: its state is maint");
  expect((await second.tryExec("gossipd", "health")).ok).toBe(true);
  await expectGracefulStop(second, "Kubernetes pod stopped");
  await timeUntil("the member has left", async () =>
    ((await first.members())["web-b"] ?? "").startsWith("left"),
  );
});

/** Stops the container, and checks that it exited on the stop signal instead of being killed. */
async function expectGracefulStop({ name }: Host, scenario: string): Promise<void> {
  const startedAt = performance.now();
  await docker("stop", "-t", "120", name);
  const millis = performance.now() - startedAt;
  recordResult({ stack, scenario, measured: "`docker stop`", millis, targetMillis: 8_000 });
  expect(Number(await docker("inspect", "-f", "{{.State.ExitCode}}", name))).not.toBe(137);
}

/** Returns the command and the literal environment variables of the manifest's pod template. */
function readManifestContainer(): { command: readonly string[]; env: Record<string, string> } {
  const text = readFileSync(
    new URL("../../docker/kubernetes/gossipd.yaml", import.meta.url),
    "utf8",
  );
  const deployment = parseAllDocuments(text)
    .map((document) => document.toJS() as Manifest)
    .find(({ kind }) => kind === "Deployment");
  const [container] = deployment?.spec.template.spec.containers ?? [];
  if (container === undefined) throw new Error("the manifest has no pods");
  const plain = container.env.flatMap(({ name, value }) =>
    value === undefined ? [] : [[name, value] as const],
  );
  return { command: container.command, env: Object.fromEntries(plain) };
}

/** The manifest fields that this test reads. */
interface Manifest {
  readonly kind: string;
  readonly spec: {
    readonly template: {
      readonly spec: {
        readonly containers: readonly {
          readonly command: readonly string[];
          readonly env: readonly { readonly name: string; readonly value?: string }[];
        }[];
      };
    };
  };
}
