// Deploys a copy of docker/site to three hosts over SSH. The tests share the hosts, and each continues from the previous one.
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { signalGroup } from "../../src/system/processes/process-group.ts";
import { readCodeBlock, readShellBlock } from "../support/docs/doc-pages.ts";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.ts";
import { timeUntil } from "../support/harness/waiting.ts";
import { findProgram, missingNamespaces, missingPrograms } from "../support/system/programs.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import { readCommonName, writeCertificate } from "./production/certificate.ts";
import {
  checklist,
  findUndoTarget,
  hostsGuide,
  parseKeptReleases,
  Site,
} from "./production/site.ts";
import { SshHosts } from "./several-hosts/ssh-hosts.ts";
import { buildTimeout, run } from "./support/engine.ts";

const canRun =
  missingPrograms("dockerd", "slirp4netns", "ssh", "sshd").length === 0 &&
  missingNamespaces() === undefined;

const forever = "86400";

const composeProgress = /(Container|Network|Volume) \S+ +Creat/;

/** Compose folds a value of this length over several lines. */
const longList = Array.from({ length: 20 }, (_, index) => `127.0.0.${index + 1}`).join(" ");

describe.runIf(canRun)("the site on several hosts", { timeout: 2 * buildTimeout }, () => {
  let directory: string;
  let hosts: SshHosts;
  let site: Site;
  // The first host has the balancer, and the others the servers.
  let first: string;
  let second: string;
  let third: string;
  // The names that deploy.sh gives to the application's releases "1" and "2".
  let firstRelease: string;
  let secondRelease: string;

  beforeAll(async () => {
    directory = createTempDir("several-hosts");
    hosts = new SshHosts(3);
    [first, second, third] = hosts.addresses;
    await hosts.start();
    site = await Site.copy(directory, { release: "1", env: hosts.env });
    await writeCertificate(site.path("tls/site.pem"), "first");
    site.append("balancer/haproxy.cfg", readCodeBlock(checklist, "text", "ssl crt"));
    site.edit("compose.yaml", 'volumes: ["balancer', 'volumes: ["./tls:/etc/tls:ro", "balancer');
    // With cgroup v2, an engine below another one gets no controllers.
    site.edit("compose.yaml", /^ +(cpus|mem_limit):.*\n/gm, "");
    await site.project.compose("build", "--quiet");
    // A host that has run the one-host site still has its tags.
    for (const tag of ["current", "previous"]) {
      const name = `${site.project.name}-web:${tag}`;
      await runOn(second, `tar -c -T /dev/null | docker import - ${name}`);
    }
  });

  afterAll(async () => {
    await hosts.remove();
    removeTempDir(directory);
  }, buildTimeout);

  test("starts with the guide's commands and a single balancer", async () => {
    const commands = readShellBlock(hostsGuide, "WEB_HOSTS")
      .replace("10.0.0.11,10.0.0.12,10.0.0.13", `${second},${third}`)
      .replace("10.0.0.1,10.0.0.2", first);
    const shellOptions = { ...site.project.shellOptions, timeout: buildTimeout };
    const output = await run("sh", ["-ec", `export WATCH_TIME=0\n${commands}`], shellOptions);

    expect(output.match(/the balancers return 503/g)).toHaveLength(1);
    expect(await fetchReleases()).toEqual(["1", "1"]);
    expect(await (await fetch(`http://${first}:8000/`)).text()).toBe("1");
    expect((await fetch(`http://${first}:7381/metrics`)).status).toBe(200);
    await composeOn(first, "exec -T balancer gossipd doctor");
    await composeOn(second, `exec -T web gossipd wait -name web-${third} -serving`);
    expect(output).not.toMatch(composeProgress);
    expect(output).not.toContain("cannot record the image");
  });

  test("requires a token for RPC, and only lists the releases for a rollback without a name", async () => {
    for (const [host, service] of [
      [first, "balancer"],
      [second, "web"],
    ]) {
      const command = `exec -T ${service} env -u GOSSIPD_RPC_AUTH -u SERF_RPC_AUTH gossipd members`;
      await expect(composeOn(host, command)).rejects.toThrow(/authentication required/i);
    }
    const { output, status } = await site.deploy({}, ["rollback"]);
    expect(status, output).toBe(1);
    expect(output).toContain("nothing was changed: a rollback needs the name of a release");
    const kept = parseKeptReleases(output);
    expect(kept, output).toEqual([[expect.any(String), `running on ${second} ${third}`]]);
    [[firstRelease]] = kept;
  });

  test("refuses another project name without advising a second balancer", async () => {
    for (const SERVICE of ["web", "balancer"]) {
      const output = await expectDeploy(1, { COMPOSE_PROJECT_NAME: "shop", SERVICE });
      expect(output).toContain(`Add "name: ${site.project.name}" to compose.yaml`);
      expect(output).not.toContain("SERVICE=balancer");
    }
  });

  test("runs a job once, deploys without losing a request, and then skips the finished hosts", async () => {
    const load = startTraffic(first);
    site.write("web/release", "2");
    site.write(
      "web/migrate.js",
      'console.log("migrated", require("fs").readFileSync("release", "utf8"))',
    );
    site.write("compose.override.yaml", readCodeBlock(checklist, "yaml", "migrate.js"));

    const output = await expectDeploy(0, { WATCH_TIME: "2" });

    expect(output.match(/migrated 2/g)).toHaveLength(1);
    expect(output).toContain(`${second}: Running the job migrate`);
    expect(output.match(/watching it/g)).toHaveLength(1);
    expect(output.match(/During the watch, the new servers failed 0 of/g)).toHaveLength(1);
    expect(findUndoTarget(output), output).toBe(firstRelease);
    [, secondRelease] = /^Release (\w{12}) of web/m.exec(output);
    expect(output.match(/Clean stop/g)).toHaveLength(2);
    expect(await fetchReleases()).toEqual(["2", "2"]);
    expect(output).not.toMatch(composeProgress);
    expect(readdirSync(site.path("logs")).filter((name) => name.includes(third))).toHaveLength(1);
    expect((await load.stop()).lost).toEqual([]);

    site.edit(".env", /WEB_HOSTS=.*/, `WEB_HOSTS="${second} ${third}"`);
    const again = await expectDeploy(0);
    expect(again).toContain("migrated 2");
    expect(again).not.toContain("replacing");
    site.write("compose.override.yaml", "services: {}");
  });

  test("deploys settings alone, with an optional dependency and a job that uses web's unlabelled image", async () => {
    site.write(
      "compose.override.yaml",
      `services:
        db: {image: db, profiles: [dev]}
        job: {image: ${site.project.name}-web, entrypoint: [echo, job ran], pull_policy: never}
        web:
          environment: [RELEASE, REQUEST_TIMEOUT, GOSSIPD_RPC_AUTH=own'$$token]
          depends_on:
            db: {condition: service_started, required: false}
            job: {condition: service_completed_successfully}`,
    );
    // This hides the label that Compose 2.37 and 2.38 do not give to built images.
    mkdirSync(site.path("bin"));
    const wrapper = `#!/bin/sh\ncase $* in *.Config.Labels*) exit ;; esac\nexec ${findProgram("docker")} "$@"\n`;
    writeFileSync(site.path("bin/docker"), wrapper, { mode: 0o755 });

    const output = await expectDeploy(0, { PATH: `${site.path("bin")}:${hosts.env.PATH}` });

    expect(output).toContain("job ran");
    expect(output).not.toContain("deploy.sh rollback");
    const environment = await composeOn(second, "exec -T web env");
    expect(environment).not.toMatch(/^(RELEASE|REQUEST_TIMEOUT)=/m);
    expect(environment).toContain("GOSSIPD_RPC_AUTH=own'$token\n");
  });

  test("rolls back without a build, a job or a lost request, also on a host that lacks the image", async () => {
    const load = startTraffic(first);
    const previous = `${site.project.name}-web:previous`;
    const id = await hosts.docker(third, "images", "--quiet", previous);
    await hosts.docker(third, "rmi", "--force", id);
    site.edit("web/Dockerfile", "WORKDIR", "RUN false\nWORKDIR");

    const output = await expectRollback(0, firstRelease);

    expect(output).not.toContain("job ran");
    expect(output.match(/\S+(?=: copying the image)/g)).toEqual([third]);
    expect(await fetchReleases()).toEqual(["1", "1"]);
    expect((await load.stop()).lost).toEqual([]);
    expect(findUndoTarget(output), output).toBe(secondRelease);

    site.write("compose.override.yaml", "services: {}");
    expect(await expectRollback(0, firstRelease)).toBe(
      `The release ${firstRelease} already serves everywhere, so nothing was changed.\n`,
    );
    site.edit("web/Dockerfile", "RUN false\n", "");
    await expectDeploy(0);
  });

  test("rolls back only the hosts that an unfinished deploy has reached", async () => {
    site.write("web/release", "half");
    const deploy = await interruptHalfWay();
    expect(await fetchReleases()).toEqual(["half", "2"]);

    expect(findUndoTarget(deploy.stdout), deploy.combinedOutput).toBe(secondRelease);
    expect(deploy.stderr).toContain(`${third}: ${secondRelease}\n`);
    const places = parseKeptReleases(await expectRollback(1, "unknown")).map(([, place]) => place);
    expect(places.toSorted()).toEqual([
      "not running",
      `running on ${second}`,
      `running on ${third}`,
    ]);

    expect(await expectRollback(0, secondRelease)).toContain(`${third}: already has this release`);

    expect(await fetchReleases()).toEqual(["2", "2"]);
    const images = (await hosts.docker(third, "images", "--quiet")).split("\n");
    expect(new Set(images).size).toBe(2);
  });

  test.for([
    ["between two deploys", async () => {}],
    ["after an unfinished deploy", interruptHalfWay],
  ] as const)("can undo a deploy if all unused images were pruned %s", async ([when, prepare]) => {
    // The release is new to the hosts, so the deploy has to copy it.
    site.write("web/release", `pruned ${when}`);
    await prepare();
    for (const host of [second, third])
      await hosts.docker(host, "image", "prune", "--all", "--force");

    const output = await expectDeploy(0);

    expect(findUndoTarget(output), output).toBe(secondRelease);
    await expectRollback(0, secondRelease);
    expect(await fetchReleases()).toEqual(["2", "2"]);
  });

  test("names each host's release if one has missed a deploy, and rolls back to the named one", async () => {
    await composeOn(third, "stop web");
    site.edit(".env", /WEB_HOSTS=.*/, `WEB_HOSTS=${second}`);
    // The last server is replaced only if it does not serve.
    await composeOn(second, "stop web");
    site.write("web/release", "missed");
    const [, missed] = /^Release (\w{12}) of web/m.exec(await expectDeploy(0));
    site.edit(".env", /WEB_HOSTS=.*/, `WEB_HOSTS=${second},${third}`);
    site.write("web/release", "newer");

    const output = await expectDeploy(0);

    expect(output).toContain(`was on ${second}, run:\n./deploy.sh rollback ${missed}\n`);
    expect(output).toContain(`was on ${third}, run:\n./deploy.sh rollback ${secondRelease}\n`);
    await expectRollback(0, secondRelease);
    expect(await fetchReleases()).toEqual(["2", "2"]);
  });

  test("stops at the first host if the release passes its check but fails its requests", async () => {
    startLoad({ target: { host: first, port: 8000 }, rate: 20, clients: { fresh: 4 } });
    site.write("web/release", "errors");

    const output = await expectDeploy(1, { START_TIMEOUT: forever, WATCH_TIME: "5" });

    expect(output).toMatch(/the new servers failed [1-9]\d* of \d+ requests, and the others 0 of/);
    expect(output).toContain(`the deploy stopped: ${second}: the new servers failed far more`);
    expect(output).not.toContain("deploy.sh rollback");
    expect(await fetchReleases()).toEqual(["2", "2"]);
  });

  test("restores the old container after a crash or a bad setting", async () => {
    const load = startTraffic(first);

    site.write("web/release", "crash");
    const crash = await expectDeploy(1);
    expect(crash).toMatch(/rolling back.*: a new container crashed\n.*this release is broken/s);
    expect(crash).toMatch(new RegExp(`${second}: (\\w{12})\n  ${third}: \\1\n`));

    site.write("web/release", "2");
    site.write("compose.override.yaml", "services: {web: {environment: {RELEASE: unready}}}");
    expect(await expectDeploy(1, { START_TIMEOUT: "3" })).toContain("did not serve within 3 s");
    site.write("compose.override.yaml", "services: {}");

    expect(await fetchReleases()).toEqual(["2", "2"]);
    expect((await hosts.docker(second, "ps", "--all", "--quiet")).split("\n")).toHaveLength(1);
    expect((await load.stop()).lost).toEqual([]);
  });

  test("locks out a deploy from another directory, and rolls back despite two signals during a drain", async () => {
    const load = startTraffic(first);
    const slow = await startSlowRequest(`http://${first}:8000/slow?ms=25000`);
    site.edit(
      ".env",
      /WEB_HOSTS=.*/,
      `WEB_HOSTS=${slow.host},${slow.host === second ? third : second}`,
    );
    site.write("web/release", "3");
    const deploy = site.startDeploy({ WATCH_TIME: forever });
    await deploy.waitFor(
      "replaces a host",
      () => deploy.stdout.includes("replacing"),
      buildTimeout,
    );
    const otherDirectory = `${directory}/other`;
    const copySite = `mkdir other && cp -R .env compose*.yaml deploy deploy.sh balancer web other`;
    await site.project.runCommands(copySite);
    const otherDeploy = run("./deploy.sh", [], {
      ...site.project.shellOptions,
      cwd: otherDirectory,
    });
    await expect(otherDeploy).rejects.toThrow(`DOCKER_HOST=ssh://${first} docker volume rm`);

    signalGroup(deploy.pid, "SIGTERM");
    await timeUntil("it rolls back", () => deploy.stderr.includes("Removed the new container"));
    signalGroup(deploy.pid, "SIGINT");

    expect(await deploy.exited, deploy.combinedOutput).toBe(1);
    expect(deploy.stderr).toContain("the deploy stopped: interrupted");
    expect(await slow.response).toBe("2");
    expect(await fetchReleases()).toEqual(["2", "2"]);
    const container = await hosts.docker(slow.host, "ps", "--all", "--quiet");
    const format = "{{.HostConfig.RestartPolicy.Name}}";
    expect(await hosts.docker(slow.host, "inspect", "-f", format, container)).toBe(
      "unless-stopped",
    );
    expect((await load.stop()).lost).toEqual([]);
    site.edit(".env", /WEB_HOSTS=.*/, `WEB_HOSTS=${second},${third}`);
  });

  test("reports a host that it loses as unknown, changes nothing without it, and finishes later", async () => {
    const deploy = site.startDeploy({ WATCH_TIME: forever });
    await deploy.waitFor("watches", () => deploy.stdout.includes("watching"), buildTimeout);
    hosts.setLink(second, false);
    expect(await deploy.exited, deploy.combinedOutput).toBe(1);
    expect(deploy.stderr).toContain(`${second}: unknown`);
    expect(findUndoTarget(deploy.stdout), deploy.combinedOutput).toBe(secondRelease);
    expect(await expectDeploy(1)).toContain(`nothing was changed: cannot reach ${second}`);

    hosts.setLink(second, true);
    await composeOn(first, "exec -T balancer gossipd wait -members 2 -serving -timeout 2m");
    await expectDeploy(0);
    expect(await fetchReleases()).toEqual(["3", "3"]);
  });

  test("deploys a fix while all servers fail their checks", async () => {
    for (const host of [second, third]) await composeOn(host, "exec -T web touch /tmp/sick");
    await composeOn(second, "exec -T web gossipd wait -members 2 -tag state=starting");
    site.write("web/release", "4");
    await expectDeploy(0);
    expect(await fetchReleases()).toEqual(["4", "4"]);
  });

  test("leaves the last server alone, and reports a server that is not in the inventory", async () => {
    site.edit(".env", /WEB_HOSTS=.*/, `WEB_HOSTS=${second}`);
    expect(await expectDeploy(2)).toMatch(new RegExp(`not in the inventory.* web-${third}`));
    site.write("web/release", "5");
    expect(await expectDeploy(1)).toContain(`nothing was changed: ${second} was left alone`);
    site.write("web/release", "4");
    site.edit(".env", /WEB_HOSTS=.*/, `WEB_HOSTS=${second},${third}`);
  });

  test("exits with 2 if a finished host crashes while the last one is replaced", async () => {
    site.write("web/release", "6");
    const deploy = site.startDeploy();
    const isReplacing = () => deploy.stdout.includes(`${third}: Waiting`);
    await deploy.waitFor("replaces the last host", isReplacing, buildTimeout);
    deploy.freeze();
    await fetch(`http://${second}:8080/crash`).catch(() => {});
    await timeUntil("the server restarts", async () => {
      const container = await hosts.docker(second, "ps", "--all", "--quiet");
      return (await hosts.docker(second, "inspect", "-f", "{{.RestartCount}}", container)) === "1";
    });
    deploy.thaw();
    expect(await deploy.exited, deploy.combinedOutput).toBe(2);
    expect(deploy.stderr).toContain(`on ${second}, the release has crashed`);
  });

  test("stops before the next host if a finished one no longer serves", async () => {
    site.write("web/release", "sickly");
    const deploy = site.startDeploy({ START_TIMEOUT: "20" });
    const isRetiring = () => deploy.stdout.includes("Clean stop");
    await deploy.waitFor("finishes the first host", isRetiring, buildTimeout);
    deploy.freeze();
    await composeOn(second, "exec -T web touch /tmp/sick");
    await composeOn(second, "exec -T web gossipd wait -tag state=starting");
    deploy.thaw();
    expect(await deploy.exited, deploy.combinedOutput).toBe(1);
    expect(deploy.stderr).toContain(`the deploy stopped: on ${second}, the release has crashed`);
    expect(await fetchReleases()).toEqual(["sickly", "6"]);

    site.write("web/release", "6");
    await expectDeploy(0);
  });

  test("replaces a sole balancer after its long request, and restores it after a mistake", async () => {
    const slow = await startSlowRequest(`http://${first}:8000/slow?ms=30000`);
    site.edit("compose.yaml", "hostname: balancer", "$&\n    labels: {edition: two}");
    expect(await expectDeploy(0, { SERVICE: "balancer" })).toContain("Clean stop");
    expect(await slow.response).toBe("6");

    site.append("balancer/haproxy.cfg", "  nonsense\n");
    expect(await expectDeploy(1, { SERVICE: "balancer" })).toContain("nonsense");
    site.edit("balancer/haproxy.cfg", "  nonsense\n", "");
    expect(await (await fetch(`http://${first}:8000/`)).text()).toBe("6");
  });

  test("rolls back a balancer with the command that its deploy prints", async () => {
    const header = "  http-response set-header X-Edition two\n";
    const readEdition = async () => (await fetch(`http://${first}:8000/`)).headers.get("x-edition");
    site.append("balancer/haproxy.cfg", header);
    const output = await expectDeploy(0, { SERVICE: "balancer" });
    expect(await readEdition()).toBe("two");
    const command = `SERVICE=balancer ./deploy.sh rollback ${findUndoTarget(output)}`;
    expect(output).toContain(`\n${command}\n`);

    await site.project.runCommands(`WATCH_TIME=0 ${command}`);

    expect(await readEdition()).toBeNull();
    expect(await site.project.runCommands(command)).toContain("already serves everywhere");
    site.edit("balancer/haproxy.cfg", header, "");
  });

  test("adds a balancer beside a server, renews its certificate, and removes it again", async () => {
    site.edit(".env", /BALANCER_HOSTS=.*/, `$&,${third}`);
    expect(await expectDeploy(0, { SERVICE: "balancer" })).not.toContain("replacing");

    const load = startTraffic(third);
    await load.waitForRequests(20);
    await writeCertificate(site.path("tls/site.pem"), "second");
    await runOn(third, readShellBlock(checklist, "reload-haproxy.sh"));
    await timeUntil("it is renewed", async () => (await readCommonName(third, 8443)) === "second");
    await load.waitForRequests(20);
    expect((await load.stop()).lost).toEqual([]);

    await composeOn(third, "down balancer");
    site.edit(".env", /BALANCER_HOSTS=.*/, `BALANCER_HOSTS=${first}`);
    await composeOn(second, `exec -T web gossipd force-leave -prune balancer-${third}`);
    site.write("web/release", "7");
    expect((await expectDeploy(0)).match(/Clean stop/g)).toHaveLength(2);
  });

  test("changes the key", async () => {
    const inventory = site.read(".env").replace(/^GOSSIPD_ENCRYPT_KEY=.*\n/, "");
    await site.createKey();
    site.append(".env", inventory);
    for (const host of [second, third]) await composeOn(host, "down web");
    await composeOn(first, "down balancer");
    expect(await expectDeploy(1)).toContain("no balancer is running");
    await expectDeploy(0, { SERVICE: "balancer" });
    await expectDeploy(0);
    expect(await (await fetch(`http://${first}:8000/`)).text()).toBe("7");
  });

  test.for([
    ["a host name", { WEB_HOSTS: "web1" }, "{}", '"web1" is not an IPv4 address'],
    ["an octet above 255", { WEB_HOSTS: "127.0.0.256" }, "{}", "is not an IPv4 address"],
    ["a repeated host", { WEB_HOSTS: "127.0.0.1,127.0.0.1" }, "{}", "is listed twice"],
    ["a mistake late in a long list", { WEB_HOSTS: `${longList} web1` }, "{}", '"web1" is not'],
    ["no balancers", { BALANCER_HOSTS: "" }, "{}", "also needs BALANCER_HOSTS"],
    ["another service", { SERVICE: "worker" }, "{}", "SERVICE must be web or balancer"],
    ["an image without a build", {}, "{web: {image: app, build: !reset null}}", 'no "build:"'],
    ["a database", {}, "{db: {image: db}, web: {depends_on: [db]}}", "depends on the service db"],
    [
      "a job's database",
      {},
      "{db: {image: db}, job: {image: job, depends_on: [db]}, web: {depends_on: {job: {condition: service_completed_successfully}}}}",
      "depends on the service db",
    ],
  ] as const)("refuses %s", async ([, variables, services, message]) => {
    site.write("compose.override.yaml", `services: ${services}`);
    expect(await expectDeploy(1, variables)).toContain(message);
  });

  test("refuses an image for another CPU architecture", async () => {
    site.write("compose.override.yaml", "services: {web: {platform: linux/riscv64}}");
    site.write("web/Dockerfile", "FROM scratch\nCOPY release /\n");
    expect(await expectDeploy(1)).toContain("nothing was changed: the image of web is for riscv64");
  });

  test("refuses a host that runs the one-host site", async () => {
    const image = await hosts.docker(first, "ps", "--format", "{{.Image}}");
    const labels = [`project=${site.project.name}`, "service=web", "oneoff=False"];
    const flags = labels.map((label) => `--label=com.docker.compose.${label}`);
    await hosts.docker(first, "create", ...flags, image);
    expect(await expectDeploy(1)).toContain(`${first} runs the one-host site`);
  });

  /** Deploys, expects the exit status, and returns the output. */
  async function expectDeploy(expected: number, variables = {}): Promise<string> {
    const { output, status } = await site.deploy(variables);
    expect(status, output).toBe(expected);
    return output;
  }

  async function expectRollback(expected: number, release: string): Promise<string> {
    const { output, status } = await site.rollBack(release);
    expect(status, output).toBe(expected);
    return output;
  }

  /** Starts a deploy, and stops it once the first server has the release. */
  async function interruptHalfWay() {
    const deploy = site.startDeploy();
    const isHalfWay = () => deploy.stdout.includes(`${third}: copying`);
    await deploy.waitFor("reaches the last host", isHalfWay, buildTimeout);
    signalGroup(deploy.pid, "SIGTERM");
    expect(await deploy.exited, deploy.combinedOutput).toBe(1);
    return deploy;
  }

  function runOn(host: string, commands: string): Promise<string> {
    return site.project.runCommands(`export DOCKER_HOST=ssh://${host}\n${commands}`);
  }

  function composeOn(host: string, command: string): Promise<string> {
    return runOn(host, `docker compose ${command}`);
  }

  /** Asks each server for its release. */
  function fetchReleases(): Promise<string[]> {
    const fetchRelease = async (host: string) => (await fetch(`http://${host}:8080/`)).text();
    return Promise.all([second, third].map(fetchRelease));
  }

  function startTraffic(host: string) {
    const clients = { fresh: 1, kept: 1, post: 1, report: 1 };
    return startLoad({ target: { host, port: 8000 }, rate: 10, clients, requestTimeout: 30_000 });
  }

  /** Sends a slow request, and waits until it has reached a server. */
  async function startSlowRequest(url: string) {
    const response = run("curl", ["-sS", "--noproxy", "*", url]).catch(String);
    const line = `slow request of ${new URL(url).searchParams.get("ms")} ms`;
    let host: string;
    await timeUntil("the request arrives", async () => {
      for (host of [second, third]) {
        if ((await composeOn(host, "logs web")).includes(line)) return true;
      }
      return false;
    });
    return { host, response };
  }
});
