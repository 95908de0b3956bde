import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { Machine } from "./machine.ts";

const { GOSSIPD_DEB: deb = "" } = process.env;

test.for(["/usr", "/usr/local", "/opt"])(
  "the service in %s resolves names with a module for the host's newer C library",
  async (prefix) => {
    const machine = await Machine.boot();
    if (prefix !== "/usr") await machine.run(`tar -C ${prefix} -xzf /root/gossipd.tar.gz`);
    await machine.write("/etc/nsswitch.conf", "hosts: myhostname");
    await machine.write("/etc/resolv.conf", "nameserver 127.0.0.1");
    await machine.write(
      "/etc/systemd/system/gossipd.service.d/test.conf",
      `[Service]\nExecStart=\nExecStart=${prefix}/bin/gossipd agent -bind self.localhost`,
    );
    await machine.run("systemctl daemon-reload; systemctl start gossipd");
    expect(await machine.run(`${prefix}/bin/gossipd members`)).toContain("127.0.0.1:7946");
    expect(await machine.run("pgrep -x gossipd")).toBe(await machine.show("gossipd", "MainPID"));
  },
);

test("lintian accepts the Debian package", () => {
  const { status, stdout } = spawnSync("lintian", ["--fail-on=error,warning", deb], {
    encoding: "utf8",
  });
  expect(status, stdout).toBe(0);
});
