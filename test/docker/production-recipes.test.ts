// The site's defaults for applications, and the procedures of the production checklist.
import { once } from "node:events";
import { get } from "node:http";
import { describe, expect, test } from "vitest";
import { readCodeBlock, readShellBlock } from "../support/docs/doc-pages.ts";
import { eventually, pause, timeUntil } from "../support/harness/waiting.ts";
import { startLoad } from "../traffic/harness/start-load.ts";
import { readCommonName, writeCertificate } from "./production/certificate.ts";
import { checklist, Site, siteAddress } from "./production/site.ts";
import { buildTimeout, docker, run } from "./support/engine.ts";
import { ensureImage } from "./support/setup.ts";

const options = { timeout: 2 * buildTimeout };

const httpUrl = `http://${siteAddress.host}:${siteAddress.port}`;
const httpsPort = 8095;
const statusPort = 8096;
const forged = { "x-forwarded-for": "203.0.113.9", "x-forwarded-proto": "forged" };

describe("the site", options, () => {
  test("passes on the client's address, logs requests, limits its logs and keeps idle WebSockets", async (context) => {
    const site = await Site.start(context, {
      release: "1",
      prepare: (copy) =>
        copy.edit("balancer/haproxy.cfg", /(timeout (client|server)) \S+/g, "$1 2s"),
    });

    const { "x-forwarded-for": addresses } = await fetchHeaders(httpUrl);
    expect(addresses).toBe(`203.0.113.9, ${await readGateway(site)}`);

    await fetch(`${httpUrl}/reset?token=hunter2`);
    await timeUntil("the request is logged", async () =>
      / 200 .*"GET \/reset/.test(await site.project.compose("logs", "balancer")),
    );
    expect(await site.project.compose("logs", "balancer")).not.toContain("hunter2");
    for (const service of ["balancer", "web"]) {
      const [id] = await site.project.containers(service);
      const config = await docker(
        "inspect",
        "--format",
        "{{json .HostConfig.LogConfig.Config}}",
        id,
      );
      expect(JSON.parse(config)).toEqual({ "max-file": "5", "max-size": "10m" });
    }

    const request = get(httpUrl, { headers: { connection: "upgrade", upgrade: "echo" } });
    const [, socket] = await once(request, "upgrade");
    const reply = Promise.race([once(socket, "data"), once(socket, "close")]);
    await pause(5_000);
    socket.write("still open");
    expect(String((await reply)[0])).toBe("still open");
    socket.destroy();
  });
});

describe("the balancer", options, () => {
  test("keeps its saved servers across a restart, unless another service has one of their addresses", async (context) => {
    const site = await Site.start(context, { release: "1" });
    await site.project.exec("balancer", "gossipd lb pause");
    await site.project.compose("restart", "balancer");
    expect(await fetchFirstResponse()).toMatchObject({ status: 200 });
    await site.project.exec("balancer", "gossipd wait -members 2 -tag role=web -timeout 1m");
    expect(await site.project.exec("balancer", "gossipd lb status || :")).toContain("paused for");

    // As after a power cut, Docker gives the lowest free addresses to whatever starts first.
    const addresses = await Promise.all(
      (await site.project.containers("web")).map((id) => site.project.address(id)),
    );
    await site.project.compose("kill", "balancer");
    await site.project.compose("kill", "web");
    site.write(
      "compose.override.yaml",
      `services: {tool: {image: ${site.project.name}-web, entrypoint: [node, server.js], scale: 3}}`,
    );
    await site.project.compose("up", "-d", "--no-deps", "tool");
    const tools = await site.project.containers("tool");
    expect(await Promise.all(tools.map((id) => site.project.address(id)))).toEqual(
      expect.arrayContaining(addresses),
    );
    await site.project.compose("start", "balancer");

    expect(await fetchFirstResponse()).toMatchObject({ status: 503 });
    await site.project.exec("balancer", "gossipd wait -name balancer -tag state=ready");
    expect(await site.project.exec("balancer", "cat web.cfg")).toBe("backend web");
    await site.project.compose("start", "web");
    await site.project.exec("balancer", "gossipd wait -members 2 -tag role=web -serving");
  });

  test("ends a stream after 7 s when it stops, and so reports before Docker kills it", async (context) => {
    const site = await Site.start(context, { release: "1" });
    const request = get(httpUrl, { headers: { connection: "upgrade", upgrade: "echo" } });
    const [, socket] = await once(request, "upgrade");
    socket.on("error", () => {});
    await site.project.compose("stop", "--timeout", "120", "balancer");
    expect(await site.project.compose("logs", "balancer")).toContain("application=killed");
  });
});

describe("the checklist's procedure", options, () => {
  test("opens the status page with the password in .env", async (context) => {
    await Site.start(context, {
      prepare(copy) {
        copy.append(".env", "GOSSIPD_HTTP_TOKEN=open-sesame\n");
        copy.edit("compose.yaml", "ports: [", `ports: ["127.0.0.1:${statusPort}:7380", `);
      },
    });
    const url = `http://127.0.0.1:${statusPort}`;
    const authorization = `Basic ${btoa("operator:open-sesame")}`;
    expect((await fetch(`${url}/`)).status).toBe(401);
    expect((await fetch(`${url}/`, { headers: { authorization } })).status).toBe(200);
    expect((await fetch(`${url}/metrics`)).status).toBe(200);
  });

  test("applies haproxy.cfg only if it is valid", async (context) => {
    const site = await Site.start(context, { release: "1" });
    const balancer = await site.project.container("balancer");

    site.append("balancer/haproxy.cfg", "  http-response set-headr X-Edition 2\n");
    await expect(changeBalancer(site)).rejects.toThrow("set-headr");
    await site.project.compose("up", "-d");
    expect(await site.project.container("balancer")).toBe(balancer);

    site.edit("balancer/haproxy.cfg", "set-headr", "set-header");
    await changeBalancer(site);
    expect((await fetch(httpUrl)).headers.get("x-edition")).toBe("2");
  });

  test("serves HTTPS from a certificate file, and renews it without losing a request", async (context) => {
    const site = await Site.start(context, { release: "1" });
    await writeCertificate(site.path("tls/site.pem"), "first");
    site.append("balancer/haproxy.cfg", readCodeBlock(checklist, "text", "ssl crt"));
    site.write(
      "compose.override.yaml",
      readCodeBlock(checklist, "yaml", "443:8443")
        .replace("443:", `127.0.0.1:${httpsPort}:`)
        .replace("/srv/site", "."),
    );
    await changeBalancer(site);

    expect(await fetchHeaders(`https://127.0.0.1:${httpsPort}`)).toMatchObject({
      "x-forwarded-proto": "https",
    });
    expect(await fetchHeaders(httpUrl)).toMatchObject({ "x-forwarded-proto": "http" });

    const load = startLoad({ target: siteAddress, rate: 20, clients: { fresh: 2, kept: 2 } });
    await load.waitForRequests(20);
    await writeCertificate(site.path("tls/site.pem"), "second");
    await site.project.runCommands(readShellBlock(checklist, "reload-haproxy.sh"));
    const isRenewed = async () => (await readCommonName("127.0.0.1", httpsPort)) === "second";
    await timeUntil("the certificate is renewed", isRenewed);
    await load.waitForRequests(20);
    expect((await load.stop()).lost).toEqual([]);
  });

  test("serves HTTPS behind Caddy", async (context) => {
    await ensureImage("caddy:2");
    const site = await Site.start(context, { release: "1" });
    site.edit("balancer/haproxy.cfg", "  option forwardfor\n", "");
    // For this name, Caddy signs the certificate itself.
    const caddyfile = readCodeBlock(checklist, "text", "reverse_proxy");
    site.write("Caddyfile", caddyfile.replace("example.com", "localhost"));
    site.write(
      "compose.override.yaml",
      readCodeBlock(checklist, "yaml", "caddy").replace('80:80", "443', `127.0.0.1:${httpsPort}`),
    );
    await changeBalancer(site);
    await site.project.compose("up", "-d", "proxy");

    const headers = await eventually("Caddy responds", () =>
      fetchHeaders(`https://localhost:${httpsPort}`).catch(() => undefined),
    );
    expect(headers).toMatchObject({
      "x-forwarded-for": await readGateway(site),
      "x-forwarded-proto": "https",
    });
  });

  test("changes the key", async (context) => {
    const site = await Site.start(context, { release: "1" });
    const old = await site.project.containers("web");
    await site.createKey();

    const commands = readShellBlock(checklist, "balancer && ./deploy.sh").trim();
    const output = await site.project.runCommands(`${commands} || echo "exit status $?"`);

    expect(output).toMatch(/a balancer did not confirm the drain.*exit status 2\n$/s);
    await site.project.exec("balancer", "gossipd wait -members 2 -exactly -tag role=web -serving");
    const members = await site.project.exec("balancer", "gossipd members");
    expect(old.filter((id) => members.includes(id))).toEqual([]);
    expect(await site.listReleases()).toEqual(["1"]);
  });
});

async function changeBalancer(site: Site): Promise<void> {
  await site.project.runCommands(readShellBlock(checklist, "--entrypoint haproxy"));
  await site.project.exec("balancer", "gossipd wait -members 2 -tag role=web -serving");
}

function fetchFirstResponse(): Promise<Response> {
  return eventually("the balancer responds", () => fetch(httpUrl).catch(() => undefined));
}

/** Returns the headers that the application gets from a client that forges its own. */
async function fetchHeaders(url: string): Promise<Record<string, string>> {
  const headers = Object.entries(forged).flatMap(([name, value]) => ["-H", `${name}: ${value}`]);
  return JSON.parse(await run("curl", ["-4fsSk", "--noproxy", "*", ...headers, `${url}/headers`]));
}

/** Docker forwards a connection to a port on loopback from this address. */
function readGateway(site: Site): Promise<string> {
  const format = "{{(index .IPAM.Config 0).Gateway}}";
  return docker("network", "inspect", "--format", format, `${site.project.name}_default`);
}
