// The settings that the site's deploy.sh refuses before it uses an engine or a host.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.ts";
import { Site } from "./production/site.ts";

const severalHosts = { WEB_HOSTS: "127.0.0.1", BALANCER_HOSTS: "127.0.0.1" };

describe("a deploy", () => {
  test.for([
    ["pre_start", "one host", {}, '"Migrations"'],
    ["pre_stop", "one host", {}, "when it gets the stop signal"],
    ["post_start", "several hosts", severalHosts, "in the container's command"],
  ] as const)("refuses a %s hook on %s", async ([hook, , variables, alternative]) => {
    const site = await copySite(`services: {web: {${hook}: [{command: [date]}]}}`);
    const { output, status } = await site.deploy(variables);
    expect(status, output).toBe(1);
    // A Compose that is older than the hook rejects the file itself.
    const reasons = (await isValid(site))
      ? [`would skip the ${hook} hook of web`, alternative]
      : [hook, "not allowed"];
    for (const reason of reasons) expect(output).toContain(reason);
  });

  test("accepts a post_start hook on one host, where Compose starts the containers", async ({
    skip,
  }) => {
    const site = await copySite("services: {web: {post_start: [{command: [date]}]}}");
    skip(!(await isValid(site)), "this Compose has no post_start");
    expect((await site.deploy()).output).toContain("the balancer is not running");
  });

  test.for([
    ["secrets", "environment: TOKEN"],
    ["configs", "environment: TOKEN"],
    ["configs", "content: text"],
  ])("refuses %s with %s on several hosts", async ([section, source]) => {
    const site = await copySite(
      `services: {web: {${section}: [stored, token]}}
${section}: {stored: {file: /etc/hostname}, token: {${source}}}`,
    );
    expect(await site.deploy({ ...severalHosts, TOKEN: "one" })).toEqual({
      status: 1,
      output: expect.stringContaining(`nothing was changed: ${section}: token would be missing`),
    });
  });

  test("refuses several hosts if there is no key from which to derive the RPC token", async () => {
    const site = await copySite('services: {web: {environment: {GOSSIPD_ENCRYPT_KEY: ""}}}');
    expect(await site.deploy(severalHosts)).toEqual({
      status: 1,
      output: expect.stringContaining("or its own GOSSIPD_RPC_AUTH"),
    });
  });

  test("does not use the word null as the RPC token if that variable is listed without a value", async () => {
    const site = await copySite(
      "services: {web: {environment: [GOSSIPD_ENCRYPT_KEY=, GOSSIPD_RPC_AUTH]}}",
    );
    expect((await site.deploy(severalHosts)).output).toContain("or its own GOSSIPD_RPC_AUTH");
  });

  test("refuses a secret that Compose would cut short, without printing any of it", async () => {
    const site = await copySite("services: {web: {environment: [API_KEY]}}");
    site.append(".env", 'API_KEY="s3$cretTail"\n');

    const { output, status } = await site.deploy();

    expect(status, output).toBe(1);
    expect(output).toMatch(/docker compose config --quiet\n.*single quotes.*\$\{NAME:-\}/);
    expect(output).not.toContain("cretTail");
    expect(await site.project.runCommands("docker compose config --quiet 2>&1")).toContain(
      "cretTail",
    );

    site.edit(".env", /"/g, "'");
    expect((await site.deploy()).output).toContain("the balancer is not running");
  });

  test("refuses an unknown argument", async () => {
    const site = await copySite("services: {}");
    const deploy = site.startDeploy({}, ["roll-back"]);
    expect(await deploy.exited).toBe(1);
    expect(deploy.stderr).toContain('unexpected argument "roll-back"');
  });
});

async function copySite(override: string): Promise<Site> {
  const directory = createTempDir("refusals");
  onTestFinished(() => removeTempDir(directory));
  // A deploy that is not refused must not connect to this machine's SSH server.
  mkdirSync(join(directory, "bin"));
  writeFileSync(join(directory, "bin/ssh"), "#!/bin/sh\nexit 255\n", { mode: 0o755 });
  const site = await Site.copy(directory, {
    env: { PATH: `${directory}/bin:${process.env.PATH}` },
  });
  site.write("compose.override.yaml", override);
  return site;
}

function isValid(site: Site): Promise<boolean> {
  return site.project.compose("config", "--quiet").then(
    () => true,
    () => false,
  );
}
