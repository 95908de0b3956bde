import { once } from "node:events";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { agentTest } from "../../support/agent/agent-fixture.ts";
import { runCli } from "../../support/agent/agents.ts";
import {
  formatFindings,
  listFailures,
  pathWithSbin,
  runDoctor,
} from "../../support/cli/doctor-command.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const test = agentTest.skipIf(missingPrograms("haproxy").length > 0);

/** Without a stats socket, doctor identifies HAProxy by its port, so no other test may use this one. */
const frontendPort = 10_083;

test("checks an HAProxy that loads a directory, given the directory or one of its files", async ({
  directory,
  expect,
  onTestFinished,
  start,
}) => {
  const lb = await start(["-handler-pool=app=shop", "-event-handler=true"], {
    name: "lb",
    env: { PATH: pathWithSbin },
  });
  const service = createServer((socket) => socket.on("error", () => {}).end("hello"));
  onTestFinished(() => void service.close());
  await once(service.listen(0, lb.ip), "listening");
  const { port } = service.address() as AddressInfo;
  const tags = ["app=shop", "role=shop", `port=${port}`, `lb_addr=${lb.ip}`].map(
    (tag) => `-tag=${tag}`,
  );
  await start([`-join=${lb.ip}`, ...tags], { name: "shop1" });
  await runCli("gossipd", ["wait", "-name=shop1", "-lb-applied"], {
    env: { SERF_RPC_ADDR: lb.rpc },
  });

  const conf = join(directory, "conf");
  const [main, servers] = [join(conf, "haproxy.cfg"), join(conf, "web.cfg")];
  mkdirSync(conf);
  const timeouts = ["connect", "client", "server"].map((name) => `timeout ${name} 5s\n`).join("");
  writeFileSync(
    main,
    `defaults\n${timeouts}frontend http\nbind ${lb.ip}:${frontendPort}\ndefault_backend web\n`,
  );
  writeFileSync(servers, `backend web\nserver shop1 ${lb.ip}:${port}\n`);
  const diagnose = (path: string) => runDoctor([`-rpc-addr=${lb.rpc}`, `-proxy-config=${path}`]);

  expect(listFailures(await diagnose(conf))).toEqual([expect.stringContaining("not listening")]);
  expect(formatFindings(await diagnose(conf))).toContain(`-f ${conf} `);
  expect(formatFindings(await diagnose(main))).not.toContain("missing from");

  const socket = join(conf, "master.sock");
  const haproxy = new ManagedProcess("haproxy", ["haproxy", "-W", "-f", conf, "-S", socket], {
    env: { PATH: pathWithSbin },
  });
  onTestFinished(() => haproxy.stop().then(() => {}));
  await haproxy.waitFor(
    "starts",
    async () => existsSync(socket) && (await diagnose(conf)).code === 0,
  );
  for (const path of [conf, main, servers])
    expect(formatFindings(await diagnose(path)), path).toBe("");

  writeFileSync(servers, "backend web\n");
  expect(listFailures(await diagnose(main)).join()).toContain(
    "role=shop are missing from the file: shop1",
  );
  expect(listFailures(await diagnose(conf))).toContain(
    `pool: backend web of ${servers}: HAProxy returns 503 because it has no servers`,
  );
});
