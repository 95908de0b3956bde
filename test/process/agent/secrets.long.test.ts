import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { agentTest, joinLocalAgents } from "../../support/agent/agent-fixture.ts";
import { runCli } from "../../support/agent/agents.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { httpUrl, openEventStream } from "../../support/http/http-client.ts";
import { paths } from "../../support/http/openapi-validation.ts";

const key = (fill: number): string => Buffer.alloc(32, fill).toString("base64");

const secrets = {
  encryptKey: key(0x5a),
  installedKey: key(0x6b),
  rpcAuth: "rpc-token-7d1f",
  httpToken: "http-token-93ac",
  inherited: "inherited-c0ffee",
};

// This test runs many commands sequentially.
const timeout = 60_000;

agentTest(
  "never exposes keys, tokens or environment secrets in any output",
  { timeout },
  async ({ directory, start }) => {
    const journal = join(directory, "journal");
    const config = join(directory, "agent.json");
    const secretsFile = join(directory, "known");
    // A handler will print this file, leaking the secrets to its output.
    writeFileSync(secretsFile, `${secrets.encryptKey}\n${secrets.rpcAuth} ${secrets.httpToken}\n`);
    const ip = freshIp();
    writeFileSync(
      config,
      JSON.stringify({
        encrypt_key: secrets.encryptKey,
        rpc_auth: secrets.rpcAuth,
        http_token: secrets.httpToken,
        http_addr: [`${ip}:7380`],
        handler_journal: journal,
        event_handlers: [`user=cat ${secretsFile}`, "query=env | grep -c GOSSIPD", "state=exit 1"],
      }),
    );
    const agent = await start([`-config-file=${config}`, "-log-level=trace"], {
      ip,
      env: { CLOUD_PASSWORD: secrets.inherited },
    });
    const peer = await start(["-profile=local"], {
      name: "b",
      env: { GOSSIPD_ENCRYPT_KEY: secrets.encryptKey },
    });
    await joinLocalAgents(peer, agent);
    const url = httpUrl(agent);
    const events = await openEventStream(agent);
    const outputs: string[] = [];
    const request = async (path: string, init: RequestInit = {}): Promise<void> => {
      const response = await fetch(url + path, init);
      outputs.push(await response.text(), JSON.stringify([...response.headers]));
    };
    const post = (path: string, body: string, token = secrets.httpToken): Promise<void> =>
      request(path, {
        method: "POST",
        headers: { "content-type": "application/json", authorization: `Bearer ${token}` },
        body,
      });
    const env = { SERF_RPC_ADDR: agent.rpc, SERF_RPC_AUTH: secrets.rpcAuth };
    const cli = async (...args: string[]): Promise<void> => {
      const { stderr, stdout } = await runCli("gossipd", args, { env });
      outputs.push(args[0] ?? "", stdout, stderr);
    };
    await post("/v1/event", '{"name":"go","payload":"x"}');
    await post("/v1/query", '{"name":"count","timeoutMillis":300}');
    await post("/v1/handlers/rerun", '{"waitMillis":500}');
    // Error responses must not echo the request.
    await post("/v1/event", `{"name":"go","${secrets.httpToken}`);
    await post("/v1/event", `{"${secrets.httpToken}":1}`);
    await post("/v1/event", "{}", `${secrets.httpToken}x`);
    await request(`/v1/members?${secrets.httpToken}=1`);
    await eventually("the run is in the journal", () =>
      readFileSync(journal, "utf8").includes('"user:go"'),
    );
    // Listing keys exposes them by design, so only install one and discard the output.
    await runCli("gossipd", ["keys", "-install", secrets.installedKey], { env });
    for (const path of Object.keys(paths)) if (path !== "/v1/events") await request(path);
    await cli("info");
    await cli("handlers");
    await cli("handlers", "log");
    await cli("doctor");
    await events.waitFor("handler", {});
    outputs.push(JSON.stringify(events.all), readFileSync(journal, "utf8"));
    events.close();
    agent.signal("SIGTERM");
    await agent.exited;
    outputs.push(agent.output, agent.errors);
    const everything = outputs.join("\n");
    expect(everything).toMatch(/\[DEBUG\] agent: Event 'user' script output: \*\*\*/);
    const leaked = Object.entries(secrets).filter(([, secret]) => everything.includes(secret));
    const contexts = leaked.map(([name, secret]) => [
      name,
      everything.slice(Math.max(0, everything.indexOf(secret) - 200), everything.indexOf(secret)),
    ]);
    expect(contexts).toEqual([]);
  },
);
