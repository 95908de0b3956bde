import { expect, test } from "vitest";
import { readHereDocument } from "../support/docs/doc-pages.ts";
import { Cluster } from "./cluster.ts";
import type { Machine } from "./machine.ts";

/** Waits until exactly these members respond through the proxy. */
async function waitForServers(machine: Machine, port: number, names: string): Promise<void> {
  const requests = `for i in $(seq 8); do curl -sm 5 localhost:${port}; echo; done`;
  await machine.waitFor(`[ "$(${requests} | sort -u | xargs)" = "${names}" ]`);
}

test("HAProxy: the unprivileged agent adds and drains servers, and reloads the proxy", async () => {
  const cluster = await Cluster.create();
  const { machine } = cluster;
  await machine.run(
    "cp /usr/lib/gossipd/node_modules/gossipd/handlers/lb/haproxy.cfg /etc/haproxy/haproxy.cfg",
  );
  await machine.follow("haproxy", "Start the agent");
  await machine.follow("systemd", "HAProxy with the built-in balancer");
  await machine.follow("systemd", "Enable the built-in balancer");
  await waitForServers(machine, 80, "web1");
  const web2 = await cluster.startSecondMember();
  await waitForServers(machine, 80, "web1 web2");
  expect(await web2.cli(["drain"])).toMatchObject({ code: 0 });
  await waitForServers(machine, 80, "web1");

  await machine.run(
    "sed -i '/bind :80$/a http-response set-header X-Reloaded yes' /etc/haproxy/haproxy.cfg",
  );
  await machine.waitFor("curl -si localhost | grep -i x-reloaded");
  await machine.run("gossipd wait -lb-applied; systemctl reload haproxy");

  await machine.run(`
    cd /etc/haproxy
    install -m 600 /dev/null site.pem
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=site -keyout - >site.pem
    sed -i '/bind :80$/a bind :443 ssl crt /etc/haproxy/site.pem' haproxy.cfg
    systemctl restart haproxy gossipd`);
  await machine.waitFor("journalctl -u gossipd | grep 'cannot read /etc/haproxy/site.pem.*chgrp'");
});

test("nginx: the agent adds a server, and closes its connections at the end of a drain", async () => {
  const cluster = await Cluster.create();
  const { machine, seed } = cluster;
  // The default site listens on a privileged port.
  await machine.run("ln -s ../sites-available/default /etc/nginx/sites-enabled");
  await machine.follow("nginx", "Configure nginx");
  await machine.follow("nginx", "Start the agent");
  await machine.follow("systemd", "nginx");
  await machine.follow("systemd", "Enable the built-in balancer");
  await waitForServers(machine, 8000, "web1");

  // A restart replaces the PID file, and the agent must still be able to validate afterwards.
  await machine.run(
    "systemctl restart nginx; systemd-run --unit=download curl -sN localhost:8000/hang",
  );
  await machine.waitFor("ss -Htnp state established dst 192.0.2.11:8080 | grep nginx");
  await cluster.startSecondMember();
  await waitForServers(machine, 8000, "web1 web2");
  const drain = await seed.cli(["drain", "-timeout=5s"]);
  expect(drain, await machine.readJournal()).toMatchObject({ code: 0 });
  await machine.waitFor("! systemctl is-active download");
  await waitForServers(machine, 8000, "web2");
});

test("nginx: the guide's own script can write its files under the drop-in", async () => {
  const { machine } = await Cluster.create();
  const guide = "docs/guides/handlers.md";
  const site = "/etc/nginx/conf.d/web.conf";
  await machine.write("update.sh", readHereDocument(guide, "update-nginx.sh"));
  await machine.write(site, readHereDocument(guide, site));
  await machine.write("/etc/nginx/conf.d/web.servers", "server 127.0.0.1:1 down;");
  await machine.run(`
    cp "$(gossipd path handlers/reload-nginx.sh)" /etc/nginx/
    systemctl start nginx`);
  await machine.follow("systemd", "nginx");
  await machine.follow("systemd", "Enable the handler pool");
  await waitForServers(machine, 8000, "web1");
});
