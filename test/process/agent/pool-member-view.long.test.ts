import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { agentTest } from "../../support/agent/agent-fixture.ts";
import { gossipdBin } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";

const test = agentTest.runIf(process.platform === "linux");

const node = `'${process.execPath}'`;
const gossipd = `${node} '${gossipdBin}'`;

test("lists a drained member as left to its leave script, and as alive to others", async ({
  directory,
  expect,
  start,
}) => {
  const ip = freshIp();
  const rpc = `-rpc-addr=${ip}:7373 -rpc-auth=token`;
  writeFileSync(
    join(directory, "leave"),
    `exec >partial
    env -i ${gossipd} members ${rpc} -tag role=web | awk '{ print $1, $3 }'
    ${node} -e 'fetch("http://${ip}:7374/v1/members?status=left").then((it) => it.json())
      .then(([{ name, status }]) => console.log(name, status))'
    ${gossipd} maint ${rpc} -no-wait web1 2>/dev/null
    mv partial result`,
  );
  writeFileSync(join(directory, "agent.json"), JSON.stringify({ rpc_auth: "token" }));
  const flags = [
    "-config-file=agent.json",
    `-http-addr=${ip}:7374`,
    "-handler-pool=role=web",
    "-event-handler=member-join=touch joined",
    "-event-handler=member-leave=sh leave",
  ];
  const lb = await start(flags, { name: "lb", ip, cwd: directory });
  const web = await start([`-join=${ip}`, "-tag=role=web"], { name: "web1" });
  await eventually("the join script", () => existsSync(join(directory, "joined")));

  await web.cli(["tags", "-set", "state=draining"]);
  await eventually("the leave script", () => existsSync(join(directory, "result")));
  expect(readFileSync(join(directory, "result"), "utf8")).toBe(
    "web1 left\nweb1 left\nweb1 is in maintenance\n",
  );
  expect((await lb.cli(["members", "-rpc-auth=token"])).stdout).toMatch(/^web1 .* alive /m);
});
