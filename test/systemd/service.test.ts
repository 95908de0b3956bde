import { expect, test } from "vitest";
import { Cluster } from "./cluster.ts";

test("start and reload wait for the agent, and fail on an invalid configuration", async () => {
  const { machine } = await Cluster.create();
  await machine.follow("systemd", "Start the service");
  for (let round = 0; round < 3; round += 1)
    await machine.run(
      "systemctl stop gossipd; systemctl start gossipd; systemctl reload gossipd; gossipd info",
    );
  expect(await machine.show("gossipd", "NRestarts")).toBe("0");

  const pid = await machine.show("gossipd", "MainPID");
  const extra = "/etc/gossipd/extra.json";
  for (const invalid of ["{", '{"log_level": "loud"}', '{"lb_file": "/etc/gossipd/missing"}']) {
    await machine.write(extra, invalid);
    expect(await machine.try("systemctl reload gossipd"), invalid).toMatchObject({ code: 1 });
  }
  await machine.write(extra, '{"tags": {"zone": "b"}}');
  expect(await machine.run("systemctl reload gossipd; gossipd members")).toContain("zone=b");
  expect(await machine.show("gossipd", "MainPID")).toBe(pid);

  for (const invalid of ["{", '{"start_join": ["127.0.0.1:1"]}']) {
    await machine.write(extra, invalid);
    expect(await machine.try("systemctl restart gossipd"), invalid).toMatchObject({ code: 1 });
  }
});

test("the agent rejoins with a rotated key after a restart", async () => {
  const cluster = await Cluster.create();
  await cluster.machine.follow("systemd", "Start the service");
  await cluster.rotateKeyAndRestart("gossipd");
});

test("the agent comes back after a SIGHUP that arrives before Node.js has loaded", async () => {
  const { machine } = await Cluster.create();
  // The shell stands in for the launcher, and sends the signal to itself on the first start.
  await machine.write(
    "/etc/systemd/system/gossipd.service.d/early.conf",
    `[Service]
ExecStart=
ExecStart=/bin/sh -c 'mkdir /var/lib/gossipd/once && kill -HUP $$$$; exec gossipd agent'`,
  );
  await machine.run("systemctl daemon-reload; systemctl start --no-block gossipd");
  await machine.run("gossipd wait -members 2");
  expect(await machine.show("gossipd", "NRestarts")).toBe("1");
});

test("upgrading the package restarts the agent, and removing it leaves the cluster", async () => {
  const cluster = await Cluster.create();
  const { machine } = cluster;
  expect(await machine.show("gossipd", "ActiveState")).toBe("inactive");
  await machine.follow("systemd", "Start the service");
  const pid = await machine.show("gossipd", "MainPID");
  await machine.run("dpkg -i /root/gossipd.deb; gossipd wait -members 2");
  expect(await machine.show("gossipd", "MainPID")).not.toBe(pid);
  await cluster.waitForMachine("alive");
  await machine.run("dpkg -r gossipd; test -f /etc/gossipd/agent.json");
  await cluster.waitForMachine("left");
  await machine.run("dpkg -P gossipd");
  expect(await machine.run("find /etc /run /usr /var/lib -iname '*gossipd*'")).toBe("");
});
