// Runs the README's web image behind the tutorial's balancer image, under Compose.
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { readShellBlock } from "../support/docs/doc-pages.ts";
import { eventually, timeUntil } from "../support/harness/waiting.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import { diagnose, formatFinding } from "./support/doctor.ts";
import { docker } from "./support/engine.ts";
import { ComposeProject } from "./support/project.ts";
import { buildBalancerImage, buildWebImage } from "./tutorial/images.ts";

const directory = fileURLToPath(new URL("tutorial", import.meta.url));
const webImage = "gossipd-test-tutorial-web";
const balancerImage = "gossipd-test-tutorial-balancer";
const site = { host: "127.0.0.1", port: 8093 };

beforeAll(async () => {
  await buildWebImage(webImage);
  await buildBalancerImage(balancerImage);
});

afterAll(async () => {
  await docker("rmi", "--no-prune", webImage, balancerImage);
});

test.for([
  ["before", ["balancer"]],
  ["after", ["web1", "web2"]],
] as const)(
  "on three networks, a balancer that starts %s the servers serves, and loses no request on docker stop",
  async ([, first]) => {
    const project = createProject();
    await project.up(...first);
    // An agent that responds has already chosen an address.
    for (const service of first) await project.exec(service, "gossipd wait -tag state=ready");
    await project.compose("up", "-d");
    await waitForServers(project, 2);
    const load = startLoad({ target: site, rate: 100, clients: { fresh: 4, kept: 4 } });
    await timeUntil("both servers serve", () =>
      ["web1", "web2"].every((name) => load.responseCount(name) > 20),
    );

    await docker("stop", await project.container("web1"));
    await load.waitForRequests(100);
    expect((await load.stop()).lost).toEqual([]);
    // The site also works while the balancer advertises its front network, but gossip does not.
    await timeUntil(
      "doctor finds no problem",
      async () => (await readFailures(project, "web2")) === "",
    );
  },
);

test("a balancer that is recreated from a changed image serves its first request, and uses the new files", async () => {
  const project = createProject();
  await project.up();
  await waitForServers(project, 2);
  onTestFinished(() => buildBalancerImage(balancerImage));
  await buildBalancerImage(balancerImage, {
    "haproxy.cfg": "  http-response set-header x-image rebuilt",
    "update.sh": "touch /tmp/rebuilt",
  });

  await project.compose("rm", "--stop", "--force", "balancer");
  const [response] = await Promise.all([
    waitForResponse(),
    project.compose("up", "-d", "balancer"),
  ]);
  expect([response.status, response.headers.get("x-image")]).toEqual([200, "rebuilt"]);
  await waitForServers(project, 2);
  expect(await project.exec("balancer", "ls /tmp")).toContain("rebuilt");
});

test("after docker compose down, the balancer does not start with the servers that it had saved", async () => {
  const project = createProject();
  await project.up();
  await waitForServers(project, 2);
  // Servers that stop after the balancer stay in its saved list.
  await project.compose("kill", "balancer");
  await project.compose("down", "-t", "2");

  await project.compose("up", "-d", "balancer");

  expect((await waitForResponse()).status).toBe(503);
  expect((await project.exec("balancer", "cat web.cfg")).trim()).toBe("backend web");
  await project.compose("up", "-d");
  await waitForServers(project, 2);
  // The old worker, which has no servers, still answers once on the connection that fetch has kept.
  await timeUntil("the new servers serve", async () => (await waitForResponse()).ok);
});

test("the tutorial's docker run commands start a balancer that serves from the web server", async () => {
  const project = createProject();
  // The engine may be the developer's own, so every name gets the project's prefix, and no port is published.
  const network = `${project.name}-site`;
  const balancer = `${project.name}-balancer1`;
  const web = `${project.name}-web`;
  const commands = readShellBlock("docs/tutorial.md", "docker network create")
    .replaceAll(/(?<=create |--network )site/g, network)
    .replace("--name balancer", `--name ${balancer} --network-alias balancer`)
    .replace("-p 8000:8000", "")
    .replace("-v balancer:", `-v ${balancer}:`)
    .replace("site-balancer", balancerImage)
    .replace(" site-web", ` --name ${web} ${webImage}`);
  onTestFinished(async () => {
    await docker("rm", "-f", balancer, web);
    await docker("volume", "rm", "-f", balancer);
    await docker("network", "rm", "-f", network);
  });

  await project.runCommands(commands);
  await docker("exec", balancer, "gossipd", "wait", "-tag", "role=web", "-serving");
  expect((await fetch(`http://${await project.address(balancer)}:8000/`)).status).toBe(200);
});

test("a second balancer that is started as in the tutorial serves its first request", async () => {
  const project = createProject("docker-compose.replicas.yml");
  await project.up();
  await waitForServers(project, 1);
  // The engine may be the developer's own, so every name gets the project's prefix, and no port is published.
  const second = `${project.name}-balancer2`;
  const commands = readShellBlock("docs/tutorial.md", "balancer2")
    .replaceAll("balancer2", second)
    .replace("-p 8001:8000", "")
    .replace("--network site", `--network ${project.name}_default`)
    .replace("site-balancer", balancerImage);
  onTestFinished(async () => {
    await docker("rm", "-f", second);
    await docker("volume", "rm", "-f", second);
  });

  await project.runCommands(commands);
  expect((await fetch(`http://${await project.address(second)}:8000/`)).status).toBe(200);
});

test("a one-off command joins the cluster without being reported, and does not join when run as in the containers guide", async () => {
  const project = createProject("docker-compose.replicas.yml");
  await project.up();
  await waitForServers(project, 1);
  const command = readShellBlock("docs/guides/containers.md", "migrate.js");

  expect(await project.runCommands(command)).toBe("migrated without an agent\n");

  const withAgent = command.replace("--entrypoint ''", "");
  expect(await project.runCommands(withAgent)).toContain("migrated in the cluster\n");
  await project.exec("balancer", "gossipd wait -status left -tag state=starting");
  await project.exec("balancer", "gossipd wait -lb-applied");
  const [name] = (await project.exec("balancer", "gossipd members -status left")).split(" ");
  expect(await project.exec("balancer", "gossipd doctor")).not.toContain(name);
});

test("without NAT, doctor reports a port tag that differs from the application's port", async () => {
  const project = createProject();
  await project.up("balancer", "web1");
  await waitForServers(project, 1);
  await project.exec("web1", "gossipd tags -set port=18081");
  expect(await readFailures(project, "web1")).toContain("gossipd tags -set port=8080");
});

test("with published ports, doctor accepts the published port in the tag, and reports one that is not published", async () => {
  const project = createProject("docker-compose.published.yml", { HOST_IP: await findBridgeIp() });
  await project.up();
  await waitForServers(project, 1);
  expect((await waitForResponse()).status).toBe(200);
  for (const service of ["web1", "balancer"])
    expect(await diagnose(project, service), service).toEqual({ exitCode: 0, failures: [] });

  await project.exec("web1", "gossipd tags -set port=18082");
  let report = "";
  const advisesPublishing = async (): Promise<boolean> => {
    report = await readFailures(project, "balancer");
    return report.includes("-p 18082:CONTAINER_PORT");
  };
  await timeUntil("doctor advises publishing the port", advisesPublishing, { last: () => report });
  expect(report).not.toContain("port=8080");
});

/** Returns a project that is removed after the test. */
function createProject(file = "docker-compose.yml", variables = {}): ComposeProject {
  const env = { BALANCER_IMAGE: balancerImage, WEB_IMAGE: webImage, ...variables };
  const project = new ComposeProject({ stack: "tutorial", directory, file, env });
  onTestFinished(async ({ task }) => {
    if (task.result?.state === "fail") process.stderr.write(await project.logs());
    await project.down();
  });
  return project;
}

/** Returns the host's address on Docker's default bridge, which only its own containers can reach. */
async function findBridgeIp(): Promise<string> {
  const format = "{{.NetworkSettings.Networks.bridge.Gateway}}";
  // The network itself does not report its gateway after an engine's first start.
  const id = await docker("run", "-d", "debian:bookworm-slim", "sleep", "60");
  return await docker("inspect", "-f", format, id).finally(() => docker("rm", "-f", id));
}

async function waitForServers(project: ComposeProject, count: number): Promise<void> {
  await project.exec("balancer", `gossipd wait -members ${count} -tag role=web -serving`);
}

/** Returns the site's first response, whatever its status. */
async function waitForResponse(): Promise<Response> {
  return await eventually("the balancer responds", () =>
    fetch(`http://${site.host}:${site.port}/`).catch(() => false as const),
  );
}

async function readFailures(project: ComposeProject, service: string): Promise<string> {
  return (await diagnose(project, service)).failures.map(formatFinding).join("\n");
}
