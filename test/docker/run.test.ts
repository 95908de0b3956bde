import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { timeUntil } from "../support/harness/waiting.ts";
import { LoadGenerator } from "../traffic/support/load-client.ts";
import { type ContainerOptions, TestContainer } from "./run/container.ts";
import { docker, gossipdImage } from "./support/engine.ts";
import { expectRecovered } from "./support/losses.ts";
import { recordResult } from "./support/results.ts";

const directory = fileURLToPath(new URL("run/", import.meta.url));
const network = "gossipd-test-run";
const kinds = ["balancer", "web", "s6", "musl", "scratch"];
const image = (kind: string): string => `gossipd-test-run-${kind}`;

const containers: TestContainer[] = [];

async function start(options: ContainerOptions): Promise<TestContainer> {
  const container = await TestContainer.start({ network, ...options });
  containers.push(container);
  return container;
}

/** Stops `container`, records how long that took, and returns its exit status. */
async function stopAndRecord(
  container: TestContainer,
  scenario: string,
  targetMillis: number,
): Promise<number> {
  const { millis, status } = await container.stop();
  recordResult({ stack: "run", scenario, measured: "`docker stop`", millis, targetMillis });
  return status;
}

beforeAll(async () => {
  for (const kind of kinds) {
    await docker(
      ...["build", "--quiet", "-t", image(kind), "-f", `${directory}Dockerfile.${kind}`],
      ...["--build-arg", `GOSSIPD_IMAGE=${gossipdImage}`, directory],
    );
  }
  await docker("network", "rm", network).catch(() => {});
  await docker("network", "create", network);
});

afterEach(async ({ task }) => {
  const failed = task.result?.state === "fail";
  for (const container of containers.splice(0)) {
    if (failed) process.stderr.write(`${container.name}:\n${await container.logs()}\n`);
    await container.remove();
  }
});

afterAll(async () => {
  await docker("network", "rm", network);
  await docker("rmi", ...kinds.map(image)).catch(() => {});
});

const program = "/usr/local/lib/gossipd/node_modules/gossipd/bin/gossipd.js";

/** Creates 30 short-lived orphans, writes their PIDs to /tmp/orphans, logs "up" and then idles. */
const createOrphans = [
  "for count in $(seq 30); do (sleep 0.1 & echo $! >> /tmp/orphans); done",
  "echo up >&2",
  "while :; do sleep 0.02; done",
].join("; ");

describe("gossipd run as PID 1", () => {
  test("plain Node.js as PID 1 leaves zombies (control case)", async () => {
    const container = await start({
      name: "control",
      image: image("web"),
      entrypoint: "node",
      args: [
        "-e",
        `require("node:child_process").spawn("sh", ["-c", ${JSON.stringify(createOrphans)}])`,
      ],
    });
    await timeUntil("there are zombies", async () => (await container.countZombies()) > 20);
  });

  test.for<{ launch: string; pid1: string } & Partial<ContainerOptions>>([
    { launch: "by the image's launcher", pid1: "tini", args: [] },
    {
      launch: "with the image's Node.js",
      pid1: "tini",
      entrypoint: "/usr/local/lib/gossipd/node",
      args: [program, "run", "--"],
    },
    {
      launch: "with another Node.js and no init",
      pid1: "sh",
      entrypoint: "node",
      args: [program, "run", "--"],
    },
    { launch: "under Docker's init", pid1: "docker-init", flags: ["--init"], args: [] },
  ])(
    "reaps orphaned processes, forwards signals and returns the application's exit status when started $launch",
    async ({ launch, ...testCase }) => {
      const { args = [], pid1, ...options } = testCase;
      const started = await start({
        name: "first",
        image: image("web"),
        ...options,
        args: [...args, "sh", "-c", `trap 'exit 42' TERM; ${createOrphans}`],
      });
      await started.waitForLog("up\n");
      expect(await started.exec("cat /proc/1/comm")).toBe(`${pid1}\n`);
      const listUnreaped =
        "for pid in $(cat /tmp/orphans); do [ ! -e /proc/$pid ] || echo $pid; done";
      expect(await started.exec("wc -l < /tmp/orphans")).toBe("30\n");
      await timeUntil(
        "all orphans are reaped",
        async () => (await started.exec(listUnreaped)) === "\n",
      );
      expect(await stopAndRecord(started, `Stopped; started ${launch}`, 10_000)).toBe(42);
      expect(await started.logs()).toContain("shutdown complete");
    },
  );
});

test("exits on a SIGTERM received immediately after startup", async () => {
  const container = await start({ name: "brief", image: image("web"), args: ["sleep", "100"] });
  expect(await stopAndRecord(container, "Stopped during start-up", 8_000)).toBe(143);
});

test.for([
  { launch: "by the image's launcher", entrypoint: "gossipd", script: "" },
  { launch: "without an init", entrypoint: "node", script: program },
])(
  "Ctrl-C interrupts the shell's foreground job under docker run -it ($launch)",
  async ({ entrypoint, script }) => {
    const run = `docker run --rm -it --network ${network} --entrypoint ${entrypoint}`;
    const command = `${run} ${image("web")} ${script} run -- bash --norc`;
    const child = spawn("script", ["-qec", command, "/dev/null"], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    const ended = once(child, "close");
    let output = "";
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      output += text;
    });
    const type = async (keys: string, expectedOutput: string): Promise<void> => {
      child.stdin.write(keys);
      await timeUntil(`${expectedOutput} is printed`, async () => output.includes(expectedOutput));
    };
    await type("sh -c 'echo runs $((40 + 2)); exec sleep 100'\r", "runs 42");
    await type("\u0003", "^C");
    await type(": < /dev/tty && echo has $((40 + 2))\r", "has 42");
    child.stdin.write("exit 5\r");
    expect((await ended)[0]).toBe(5);
  },
);

describe("gossipd run behind HAProxy", () => {
  const join = ["-e", "GOSSIPD_RETRY_JOIN=gossipd-test-run-balancer"];
  const clients = { fresh: 5, kept: 5, post: 2 };

  async function startStack(count: number, flags: readonly string[] = []) {
    const balancer = await start({ name: "balancer", image: image("balancer") });
    const webs: TestContainer[] = [];
    for (let index = 1; index <= count; index += 1) {
      webs.push(
        await start({ name: `web${index}`, image: image("web"), flags: [...join, ...flags] }),
      );
    }
    for (const { name } of webs) await balancer.waitForState(name, "ready");
    const target = { host: await balancer.address(), port: 80 };
    const servers = new Set<string>();
    await timeUntil("all web servers respond", async () => {
      const response = await fetch(`http://${target.host}/`, { headers: { connection: "close" } });
      servers.add(response.headers.get("x-served-by") ?? "nobody");
      return webs.every(({ name }) => servers.has(name));
    });
    const load = LoadGenerator.start({ target, rate: 100, clients });
    onTestFinished(async () => void (await load.stop()));
    for (const { name } of webs) {
      await timeUntil(`${name} serves`, () => load.responseCount(name) > 20);
    }
    return { balancer, webs, load, target };
  }

  test("loses no requests on docker stop and sends none to a container before it is ready", async () => {
    const { balancer, webs, load } = await startStack(2);
    const [web1] = webs as [TestContainer];
    const before = load.responseCount();
    const { status, millis } = await web1.stop();
    expect(status).toBe(0);
    await load.waitForRequests(100);
    const stopped = load.responseCount() - before;
    const since = performance.now();
    const late = await start({
      name: "web3",
      image: image("web"),
      flags: [...join, "-e", "START_FILE=/tmp/start"],
    });
    await balancer.waitForState("web3", "starting");
    await load.waitForRequests(300);
    expect(load.servedBy(since)).toEqual(["web2"]);
    await late.exec("touch /tmp/start");
    const ready = await timeUntil("web3 serves", () => load.responseCount("web3") > 20);
    const { lost, total } = await load.stop();
    expect(lost).toEqual([]);
    const state = await late.exec("gossipd members -name web3");
    expect(state).toContain("state=ready");
    recordResult({
      stack: "run",
      scenario: "Web container stopped",
      measured: "`docker stop`",
      millis,
      targetMillis: 10_000,
      requests: { lost: 0, total: stopped },
    });
    recordResult({
      stack: "run",
      scenario: "Web container added",
      measured: "from listening until 20 responses",
      millis: ready,
      requests: { lost: lost.length, total },
    });
  });

  test("takes a killed application out of the pool until it is ready again", async () => {
    const { balancer, webs, load } = await startStack(2, ["-e", "GOSSIPD_RESTART=on-failure"]);
    const [web1] = webs as [TestContainer];
    const before = load.report().total;
    await web1.exec(
      'for at in /proc/[0-9]*; do [ "$(tr "\\0" " " 2>&1 < $at/cmdline)" != "node /srv/web.js " ] || kill -9 "$(basename "$at")"; done',
    );
    const killedAt = performance.now();
    await web1.waitForLog("application exited; restarting");
    await timeUntil(
      "web1 serves again",
      () => load.firstResponseAt("web1", killedAt) !== undefined,
    );
    const recoveryTime = (load.firstResponseAt("web1", killedAt) ?? 0) - killedAt;
    const { lost, total } = await expectRecovered(load);
    // Only requests in flight may be lost, and a client has one at a time.
    expect(lost.length).toBeLessThanOrEqual(clients.fresh + clients.kept + clients.post);
    expect(await balancer.statuses()).toMatchObject({ web1: "alive" });
    recordResult({
      stack: "run",
      scenario: "Application killed",
      measured: "until it serves again",
      millis: recoveryTime,
      requests: { lost: lost.length, total: total - before },
    });
  });

  test("on docker stop, leaves the cluster even if the application ignores SIGTERM and no balancer acknowledges the drain", async () => {
    // This agent has a balancer tag but never responds to drain queries.
    const silentBalancer = await start({
      name: "mute",
      image: gossipdImage,
      args: ["agent", "-node", "mute", "-tag", "balancer=mute"],
    });
    const flags = ["-e", "GOSSIPD_RETRY_JOIN=gossipd-test-run-mute", "-e", "GOSSIPD_CHECK_HTTP="];
    const args = ["sh", "-c", "trap '' TERM; echo up >&2; while :; do sleep 1; done"];
    const stubborn = await start({ name: "deaf", image: image("web"), flags, args });
    await silentBalancer.waitForState("deaf", "ready");
    const stopped = stubborn.stop();
    const millis = await timeUntil(
      "the member has left",
      async () => (await silentBalancer.statuses()).deaf === "left",
    );
    await stubborn.signal("KILL");
    expect((await stopped).status).toBe(137);
    recordResult({
      stack: "run",
      scenario: "Stopped; application ignores SIGTERM, balancer is silent",
      measured: "until the member has left",
      millis,
      targetMillis: 10_000,
    });
  });

  test.for(["musl", "scratch"])(
    "serves requests from a %s image, runs handlers there and loses no requests on docker stop",
    async (kind) => {
      const { balancer, load } = await startStack(1);
      const handler = "GOSSIPD_EVENT_HANDLERS=user:ping=cat >/dev/shm/payload";
      const container = await start({
        name: kind,
        image: image(kind),
        flags: [...join, "-e", handler],
      });
      await timeUntil(`${kind} serves`, () => load.responseCount(kind) > 20);
      await timeUntil(
        "Docker reports healthy",
        async () => (await container.health()) === "healthy",
      );
      await balancer.exec("gossipd event ping hello");
      const readPayload = ["/usr/local/lib/gossipd/libexec/cat", "/dev/shm/payload"];
      await expect.poll(() => container.execProgram(...readPayload)).toBe("hello");
      expect(await stopAndRecord(container, `Stopped; ${kind} image`, 10_000)).toBe(0);
      await load.waitForRequests(50);
      expect((await load.stop()).lost).toEqual([]);
      expect(await balancer.statuses()).toMatchObject({ [kind]: "left" });
    },
  );

  test("drains and leaves gracefully under s6 as PID 1", async () => {
    const { balancer, load } = await startStack(1);
    const container = await start({ name: "s6", image: image("s6"), flags: join });
    await balancer.waitForState("s6", "ready");
    await timeUntil("s6 serves", () => load.responseCount("s6") > 20);
    expect(await container.exec("cat /proc/1/comm")).toBe("s6-svscan\n");
    expect(await stopAndRecord(container, "Stopped under s6", 10_000)).not.toBe(137);
    await load.waitForRequests(50);
    const { lost } = await load.stop();
    expect(lost).toEqual([]);
    expect(await balancer.statuses()).toEqual({ balancer: "alive", s6: "left", web1: "alive" });
  });
});
