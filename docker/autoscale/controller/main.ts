import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { Agent, OperatorError } from "gossipd";
import { createApi } from "./api.ts";
import { type Config, parseConfig } from "./config.ts";
import { ConfigError } from "./config-reader.ts";
import { agentPort, Controller } from "./controller.ts";
import { DockerClient } from "./docker.ts";
import { EventLog } from "./event-log.ts";

/** Usage: `node main.ts CONFIG`, or `node main.ts -check CONFIG` to only validate the file. */
async function main(args: readonly string[]): Promise<void> {
  const isCheck = args[0] === "-check";
  const file = args[isCheck ? 1 : 0] ?? "/etc/autoscale/autoscale.json";
  const config = parseConfig(readFileSync(file, "utf8"), file);
  if (!isCheck) await run(config);
}

async function run(config: Config): Promise<void> {
  const writeLine = (line: string): void => void process.stdout.write(`${line}\n`);
  const docker = new DockerClient(config.dockerSocket);
  const composeContext = await docker.inspectSelf(hostname());
  const agent = await Agent.start({
    name: "controller",
    tags: { role: "controller" },
    retryJoin: config.join,
    encryptKey: process.env.GOSSIPD_ENCRYPT_KEY,
    // Used by `gossipd members` and `gossipd health` in this container, and by Prometheus.
    rpcAddr: "127.0.0.1:7373",
    httpAddr: [`0.0.0.0:${agentPort}`],
    logLevel: "warn",
    log: writeLine,
  });
  const controller = new Controller({
    config,
    docker,
    composeContext,
    agent,
    events: new EventLog(writeLine),
  });
  const { host, port } = config.listen;
  const api = createApi(controller).listen(port, host);
  api.once("error", (error) => fail(new OperatorError(`${host}:${port}: ${error.message}`)));
  // Leave the pool's containers running, so that the controller can be replaced without downtime.
  const shutDown = (): void => {
    api.close();
    void controller
      .stop()
      .then(() => agent.leave())
      .then(() => process.exit(0), fail);
  };
  process.once("SIGTERM", shutDown);
  process.once("SIGINT", shutDown);
  await controller.run();
}

function fail(error: unknown): never {
  const isExpected =
    error instanceof OperatorError ||
    error instanceof ConfigError ||
    (error as { code?: unknown }).code === "ENOENT";
  process.stderr.write(`${isExpected ? (error as Error).message : (error as Error).stack}\n`);
  process.exit(1);
}

await main(process.argv.slice(2)).catch(fail);
