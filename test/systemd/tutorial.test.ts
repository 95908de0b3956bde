import { expect, test } from "vitest";
import { readHereDocument } from "../support/docs/doc-pages.ts";
import { Cluster } from "./cluster.ts";

/** Boots a machine with the files from the tutorial's earlier steps, and configures its agent. */
async function createTutorialCluster(): Promise<Cluster> {
  const cluster = await Cluster.create();
  const { machine } = cluster;
  for (const file of ["server.cjs", "haproxy.cfg", "update.sh"])
    await machine.write(file, readHereDocument("docs/tutorial.md", file));
  await machine.run(`
    ln -s /usr/lib/gossipd/node /usr/local/bin/node
    cp "$(gossipd path handlers/reload-haproxy.sh)" .
    echo 'backend web' >web.cfg`);
  return cluster;
}

test("the tutorial's app service joins, rotates its key and stops cleanly", async () => {
  const cluster = await createTutorialCluster();
  const { machine } = cluster;
  // Without its handler, the application ends as most do, and gossipd exits with 143.
  await machine.run("sed -i /SIGTERM/d server.cjs");
  await machine.follow("systemd", "Run a server");
  await machine.follow("systemd", "A new unit");
  await machine.run("gossipd wait -tag role=web -tag state=ready");
  await cluster.rotateKeyAndRestart("app");
  await cluster.waitForMachine("alive", "ready");
  await machine.run("systemctl stop app");
  await cluster.waitForMachine("left");
  expect(await machine.show("app", "Result")).toBe("success");
});

test("reloading the tutorial's app service reloads the agent and does not signal the application", async () => {
  const cluster = await createTutorialCluster();
  const { machine } = cluster;
  await machine.run(`
    echo 'process.on("SIGHUP", () => process.exit());' >>server.cjs
    printf 'GOSSIPD_RPC_AUTH=token\\nGOSSIPD_RPC_ADDR=127.0.0.1:7374\\n' >>/etc/gossipd/gossipd.env`);
  await machine.follow("systemd", "A new unit");
  await cluster.waitForMachine("alive", "ready");
  await machine.write("/etc/gossipd/extra.json", "{");
  expect(await machine.try("systemctl reload app")).toMatchObject({ code: 1 });
  await machine.write("/etc/gossipd/extra.json", '{"tags": {"zone": "b"}}');
  await machine.run("systemctl reload app");
  expect(await cluster.seed.cli(["wait", "-tag=zone=b"])).toMatchObject({ code: 0 });
  await machine.run("curl -fsS 127.0.0.1:8080");
});

test("the tutorial's load balancer routes to a member and drains it", async () => {
  const { machine } = await createTutorialCluster();
  await machine.follow("systemd", "HAProxy with your own script");
  await machine.follow("systemd", "Enable the handler pool");
  expect(await machine.run("curl -fsS http://127.0.0.1:8000/")).toBe("web1");
  await machine.run("gossipd drain web1");
  expect((await machine.try("curl -fsS http://127.0.0.1:8000/")).output).toContain("503");
  await machine.run("systemctl reload haproxy");
});
