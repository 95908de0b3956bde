import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { freshIp } from "../../src/kit/loopback.js";
import { timeUntil } from "../../src/kit/waiting.js";
import type { Server } from "../../src/lb/model.js";
import { findNginxProcesses } from "../../src/lb/nginx/installation.js";
import { tempDir } from "../agent/temp-dir.js";
import { missingPrograms } from "../support/programs.js";
import { KeptNginx, nginxWithGeneration, serverAt } from "./kept-nginx.js";
import { startLoad } from "./start-load.js";
import { reportLine } from "./support/load-record.js";
import { WebProcess } from "./support/web-process.js";

const ip = freshIp();

async function web(name: string): Promise<WebProcess> {
  const process = await WebProcess.start({ name, ip });
  onTestFinished(() => process.child.kill());
  return process;
}

function of({ name, ip: address, port }: WebProcess, more: Partial<Server> = {}): Server {
  return serverAt(name, address, port, more);
}

async function answerOf(kept: KeptNginx): Promise<string> {
  const { host, port } = kept.nginx.target;
  const answer = await fetch(`http://${host}:${port}/`, { headers: { connection: "close" } });
  return answer.ok ? (await answer.text()).trim() : `${answer.status}`;
}

async function workersOf(kept: KeptNginx): Promise<number[]> {
  const found = await findNginxProcesses(kept.nginx.child.pid);
  return (found?.workers ?? []).map(({ pid }) => pid);
}

describe.skipIf(missingPrograms("nginx").length > 0)("nginx", () => {
  test("keeps a valid config as the pool goes from empty to populated and back", async () => {
    const kept = await KeptNginx.start({ ip });
    const [one, two] = [await web("web1"), await web("web2")];
    expect(await answerOf(kept)).toBe("502");
    const { servers } = await kept.apply([of(one), of(two, { admission: "drain" })]);
    expect(servers).toMatchObject([{ node: "web1", ip, port: one.port, state: "ready" }]);
    expect(await answerOf(kept)).toBe("web1");
    await kept.apply([of(one, { weight: 0 }), of(two)]);
    expect(await answerOf(kept)).toBe("web2");
    const empty = await kept.apply([]);
    expect(empty.servers.filter(({ state }) => state === "ready")).toEqual([]);
    expect(await answerOf(kept)).toBe("502");
    expect(kept.text).toContain("# gossipd begin web\n        server 127.0.0.1:1 down;\n");
  });

  test("does not reload when the desired state is already live", async () => {
    const kept = await KeptNginx.start({ ip });
    const one = await web("web1");
    // The driver infers the startup config from the file's mtime and the workers' start times.
    await kept.apply([]);
    const { process } = await kept.apply([of(one)]);
    expect((await kept.apply([of(one)])).process).toBe(process);
    expect(await kept.reasonToReload([of(one)])).toBeUndefined();
    kept.nginx.child.signal("SIGHUP");
    await timeUntil("an operator's reload is done", async () => {
      const observed = await kept.proxy.observe();
      return observed.process !== process && observed.oldWorkers === 0;
    });
    expect(await kept.reasonToReload([of(one)])).toBeUndefined();
  });

  test("does not treat the replacement of a crashed worker as a reload", async () => {
    const kept = await KeptNginx.start({ ip });
    const { process: before } = await kept.apply([]);
    const [first] = await workersOf(kept);
    process.kill(first ?? 0, "SIGKILL");
    await timeUntil("another one is there", async () => {
      const workers = await workersOf(kept);
      return workers.length === 2 && !workers.includes(first ?? 0);
    });
    const observed = await kept.apply([]);
    expect(observed).toMatchObject({ process: before, oldWorkers: 0 });
  });

  test("reloads when it cannot tell which config a manual reload loaded", async () => {
    const kept = await KeptNginx.start({ ip });
    await kept.apply([]);
    const before = await workersOf(kept);
    kept.nginx.child.signal("SIGHUP");
    await timeUntil("an operator's reload is done", async () => {
      const workers = await workersOf(kept);
      return workers.length === 2 && workers.every((pid) => !before.includes(pid));
    });
    // The file might have been changed before the reload and changed back afterwards.
    writeFileSync(kept.nginx.place.config, kept.text);
    expect(await kept.reasonToReload([])).toBe(
      "another program reloaded nginx, and it is not known what it loaded",
    );
    await kept.apply([]);
    expect(await kept.reasonToReload([])).toBeUndefined();
  });

  test("reloads when the file changed after nginx read it but before the workers started", async () => {
    const kept = await KeptNginx.start({ ip });
    const { nginx } = kept;
    const one = await web("web1");
    await kept.apply([of(one)]);
    const withServer = kept.text;
    await kept.apply([]);
    await nginx.child.stop();
    // While its port is in use, nginx retries the bind every 500 ms with the config that it has
    // already read.
    const owner = createServer().listen(nginx.place.port, ip);
    onTestFinished(() => void owner.close());
    await once(owner, "listening");
    const started = nginx.run();
    await timeUntil("it has read the file", () => nginx.log.includes("try again to bind()"));
    writeFileSync(nginx.place.config, withServer);
    owner.close();
    await started;
    expect(await answerOf(kept)).toBe("502");
    await kept.apply([of(one)]);
    expect(await answerOf(kept)).toBe("web1");
  });

  test("keeps serving the old config after a bind failure and reports the address", async () => {
    const kept = await KeptNginx.start({ ip, keys: { reload_timeout: "10s" } });
    const one = await web("web1");
    await kept.apply([of(one)]);
    const owner = createServer().listen(0, ip);
    await once(owner, "listening");
    const { port: taken } = owner.address() as AddressInfo;
    onTestFinished(() => void owner.close());
    const load = startLoad({
      target: kept.nginx.target,
      clients: { fresh: 2, kept: 2 },
      rate: 100,
    });
    const text = kept.text;
    writeFileSync(
      kept.nginx.place.config,
      text.replace("http {", `http {\n    server { listen ${ip}:${taken}; }`),
    );
    await expect(kept.apply([])).rejects.toThrow(
      `goes on as before: bind() to ${ip}:${taken} failed (98: Address already in use)`,
    );
    expect((await kept.proxy.observe()).servers).toMatchObject([{ node: "web1" }]);
    await kept.store.restore();
    expect(kept.text).toBe(text);
    await kept.apply([of(one)]);
    await load.more(50);
    const report = await load.stop();
    process.stdout.write(`bind conflict: ${reportLine(report)}\n`);
    expect(report.losses).toEqual({});
  });

  test.for([
    {
      how: "its own lines",
      pool: "{% for s in pools[0].servers %}server {{ s | host_port }}; # {{ s.node }}\n{% endfor %}",
    },
    { how: "the lines that gossipd makes", pool: '{% servers "web" %}' },
  ])("renders the whole config from a template with $how", async ({ pool }) => {
    const folder = tempDir();
    const template = join(folder, "nginx.liquid");
    const kept = await KeptNginx.start({ ip, keys: { template } });
    const text = nginxWithGeneration(kept.nginx.place)
      .replace(/# gossipd begin web[\s\S]*# gossipd end web/, pool)
      .replace(
        /# gossipd begin generation[\s\S]*# gossipd end generation/,
        'return 200 "{{ generation }}";',
      );
    writeFileSync(template, text);
    const [one, two] = [await web("web1"), await web("web2")];
    const { servers } = await kept.apply([of(one)]);
    expect(servers).toMatchObject([{ pool: "web", node: "web1", ip, port: one.port }]);
    expect(await answerOf(kept)).toBe("web1");
    expect(await kept.reasonToReload([of(one)])).toBeUndefined();
    const live = kept.text;
    writeFileSync(template, text.replace("http {", "http {\n{{ pools.web }}"));
    await expect(kept.apply([of(two)])).rejects.toThrow(
      `${template}, line 7: undefined variable: pools.web`,
    );
    writeFileSync(template, text.replace("http {", "http {\nnonsense;"));
    await expect(kept.apply([of(two)])).rejects.toThrow('unknown directive "nonsense"');
    expect(kept.text).toBe(live);
    writeFileSync(template, text);
    await kept.apply([of(two)]);
    expect(await answerOf(kept)).toBe("web2");
  });

  test("fails the reload if the generation URL returns a different generation", async () => {
    const { port } = await web("web1");
    const other = createHttpServer((_, response) => response.end("0123456789ab")).listen(0, ip);
    await once(other, "listening");
    onTestFinished(() => void other.close());
    const { port: otherPort } = other.address() as AddressInfo;
    const kept = await KeptNginx.start({
      ip,
      keys: { reload_timeout: "5s", generation: `http://${ip}:${otherPort}/` },
    });
    await expect(kept.apply([serverAt("web1", ip, port)])).rejects.toThrow(
      `http://${ip}:${otherPort}/ answers "0123456789ab", which is not the generation of the file`,
    );
  });
});
