import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { gossipdBin, packageRoot } from "../../src/kit/agent-program.js";
import { freshNet } from "../../src/kit/loopback.js";
import { ManagedProcess } from "../../src/kit/program.js";
import { timeUntil } from "../../src/kit/waiting.js";
import { hostileMembers } from "../bundled-handlers/hostile.js";
import { missingPrograms } from "../support/programs.js";
import { startLoad } from "./start-load.js";
import { AgentProcess } from "./support/agent-process.js";
import { ConfigWatch } from "./support/config-watch.js";
import { Haproxy } from "./support/haproxy.js";
import type { HostileOrder } from "./support/hostile-crowd.js";
import type { Load } from "./support/load-client.js";
import { reportLine } from "./support/load-record.js";
import { Nginx, type NginxPlace, recommendedNginx } from "./support/nginx.js";
import { RecordingSocket } from "./support/recording-socket.js";
import { size } from "./support/size.js";
import { tell } from "./support/tell.js";
import { WebProcess } from "./support/web-process.js";

const net = freshNet();
const webPort = 8_080;

/** Stays below 100, the limit up to which rejected members are logged individually. */
const count = size(60, 95);

/** Returns a unique token that is embedded in a hostile member's name or invalid value. */
function tokenOf(index: number): string {
  return `canary${String(index).padStart(3, "0")}x`;
}

const canary = /canary\d/;

/** Matches characters that a terminal would interpret, other than the newline. */
const unprintable = /[^\P{Cc}\n]|[\p{Zl}\p{Zp}\p{Bidi_Control}]/u;

/** Injection payloads for the shell, HAProxy, nginx, templates and managed block markers. */
const texts: readonly string[] = [
  ...new Set(hostileMembers.slice(0, 60).flatMap(({ name }) => (name.length <= 200 ? [name] : []))),
  "x\n    # gossipd end web\n    server evil 6.6.6.6:80",
  "# gossipd end web\n",
  "x; shutdown sessions server web/s01",
  "x\nset server web/s01 state maint\n",
  "x;\n} server { listen 6666; return 200 evil; } #",
  "x; proxy_pass http://6.6.6.6;",
  "x\n    http-request deny\n",
  "{{ pools | json }}",
  "{% include '/etc/passwd' %}",
  "{%- raw -%}",
  "x\u202egpj.exe\u2066",
  "x\u001b]0;evil\u0007\u001b[2J",
  "\u009b31m",
];

/** Matches valid member names. A member with such a name must be rejected for another reason. */
const plainName = /^\w[\w.:-]{0,127}$/;

/**
 * Returns `count` members that are each invalid in a different way. Their addresses start at host
 * 20.
 */
function hostiles(good: WebProcess): HostileOrder[] {
  const right = { role: "web", port: String(webPort), zone: "z1" };
  const kinds: ((text: string, token: string) => Omit<HostileOrder, "bind">)[] = [
    (text, token) => ({ name: text.length > 40 ? token + text : text + token, tags: right }),
    (text, token) => ({ name: `p-${token}`, tags: { ...right, port: text + token } }),
    (text, token) => ({ name: `w-${token}`, tags: { ...right, weight: text + token } }),
    (text, token) => ({ name: `a-${token}`, tags: { ...right, lb_addr: text + token } }),
    (text, token) => ({ name: `z-${token}`, tags: { ...right, zone: `a ${text}${token}` } }),
    (text, token) => ({
      name: `t-${token}`,
      tags: { role: "web", port: String(webPort), [`zone${text}${token}`]: "z1" },
    }),
  ];
  const others: ((token: string) => Omit<HostileOrder, "bind">)[] = [
    (token) => ({ name: `d-${token}`, tags: { ...right, lb_addr: good.ip } }),
    ...["0", "65536", "-1", "8e3", "99999999999"].map((port) => (token: string) => ({
      name: `n-${token}`,
      tags: { ...right, port },
    })),
    ...["257", "-1", "1e2"].map((weight) => (token: string) => ({
      name: `n-${token}`,
      tags: { ...right, weight },
    })),
    ...["0.0.0.0", "::", "224.0.0.1", "255.255.255.255", "localhost", "fe80::1%lo"].map(
      (ip) => (token: string) => ({ name: `n-${token}`, tags: { ...right, lb_addr: ip } }),
    ),
    (token) => ({ name: `undefined-${token}`, tags: right }),
    (token) => ({ name: `u-${token}`, tags: { ...right, zone: "undefined" } }),
    (token) => ({ name: `u-${token}`, tags: { ...right, zone: "NaN" } }),
  ];
  const made: HostileOrder[] = [];
  for (let at = 0; made.length < count; at += 1) {
    const token = tokenOf(made.length);
    const other = others[made.length];
    // 7 and 6 are coprime, so with enough members every payload appears in every field.
    const text = texts[(at * 7) % texts.length] ?? "";
    const order = other?.(token) ?? kinds[at % kinds.length]?.(text, token);
    if (order === undefined) continue;
    if (other === undefined && at % kinds.length === 0 && plainName.test(order.name)) continue;
    made.push({ ...order, bind: net(20 + made.length) });
  }
  return made;
}

function templateOf(place: NginxPlace): string {
  return recommendedNginx(place)
    .replace("http {", "http {\n    keepalive_timeout 0;")
    .replace(
      /# gossipd begin web[\s\S]*# gossipd end web\n/,
      `{% for s in pools[0].servers -%}
        server {{ s | host_port }} weight={{ s.weight }} max_fails=0; # {{ s.node }} in {{ s.tags.zone | quote }}
        {% else -%}
        server 127.0.0.1:9 down;
        {% endfor %}
`,
    );
}

/** Returns the relative paths of all files under `directory`. */
function filesIn(folder: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" }).sort();
}

interface Refused {
  readonly balancers: readonly {
    readonly name: string;
    readonly ok: boolean;
    readonly refused: readonly { readonly node: string; readonly reason: string }[];
  }[];
}

describe.skipIf(missingPrograms("haproxy", "nginx").length > 0)(
  "members with hostile names and tags",
  () => {
    const cwd = mkdtempSync(join(tmpdir(), "gossipd-cwd-"));
    const state = mkdtempSync(join(tmpdir(), "gossipd-state-"));
    const children: ManagedProcess[] = [];
    let haproxy: Haproxy;
    let nginx: Nginx;
    let stats: RecordingSocket;
    let master: RecordingSocket;
    let edge: AgentProcess;
    let crowd: ManagedProcess;

    /** Starts a web server and its agent. */
    async function node(name: string, host: number, more: Record<string, string> = {}) {
      const web = await WebProcess.start({ name, ip: net(host), port: webPort });
      children.push(web.child);
      const tags = { role: "web", port: String(webPort), zone: "eu-1", ...more };
      const agent = await AgentProcess.start({
        ...{ kind: "gossipd", name, ip: net(host), tags, cwd },
        join: [edge.gossip],
      });
      children.push(agent);
      return { web, agent };
    }

    async function order(orders: readonly HostileOrder[]): Promise<void> {
      const before = crowd.combinedOutput.split("done").length;
      crowd.write(`${JSON.stringify(orders)}\n`);
      await crowd.waitFor("did it", () => crowd.combinedOutput.split("done").length > before);
    }

    function status(): Refused {
      return JSON.parse(readFileSync(join(state, "status.json"), "utf8")) as Refused;
    }

    function refusedBy(name: string): number {
      const { refused = [] } = status().balancers.find((one) => one.name === name) ?? {};
      return refused.length;
    }

    async function served(names: readonly string[], load: Load): Promise<void> {
      const wanted = [...names].sort().join();
      let seen = "";
      await timeUntil(
        `served by ${wanted}`,
        async () => {
          const since = performance.now();
          await load.more(40);
          seen = load.servedBy(since).join();
          return seen === wanted;
        },
        { last: () => [seen, status()] },
      );
    }

    beforeAll(async () => {
      haproxy = await Haproxy.start({ ip: net(1), patientChecks: true });
      // nginx starts with the default config, which the rendered template later replaces.
      nginx = await Nginx.start({ ip: net(1) });
      const { folder } = nginx.place;
      const template = join(folder, "nginx.liquid");
      writeFileSync(template, templateOf(nginx.place));
      const sockets = join(haproxy.place.folder, "recorded");
      mkdirSync(sockets);
      stats = await RecordingSocket.open(join(sockets, "stats"), haproxy.place.statsSocket);
      master = await RecordingSocket.open(join(sockets, "master"), haproxy.place.masterSocket);
      const pool = { name: "web", members: "role=web", required_tags: ["zone"] };
      const config = {
        state_dir: state,
        interval: "1s",
        balancers: [
          {
            ...{ name: "edge", kind: "haproxy", config: haproxy.place.config, slots: 8 },
            ...{ socket: join(sockets, "stats"), master_socket: join(sockets, "master") },
            pools: [{ ...pool, server_options: "check" }],
          },
          {
            ...{ name: "inner", kind: "nginx", config: nginx.place.config, template },
            governor: { reload_gap: "1s" },
            pools: [pool],
          },
        ],
      };
      const file = join(folder, "lb.json");
      writeFileSync(file, JSON.stringify(config));
      edge = await AgentProcess.start({
        ...{ kind: "gossipd", name: "edge", ip: net(1), tags: { role: "lb" }, cwd },
        args: [`-lb=${file}`],
      });
      children.push(edge);
      const program = join(packageRoot, "dist", "traffic", "hostile-crowd.js");
      crowd = new ManagedProcess("hostile crowd", [process.execPath, program, edge.gossip], {
        stdin: "pipe",
        cwd,
      });
      children.push(crowd);
    });

    afterAll(async () => {
      await Promise.all(children.map((child) => child.kill()));
      await haproxy?.end();
      await nginx?.end();
      await Promise.all([stats?.end(), master?.end()]);
      for (const folder of [cwd, state]) rmSync(folder, { recursive: true, force: true });
    });

    test(`rejects ${count} hostile members and logs each at most once a minute`, async () => {
      // A hostile value in an unused tag is no reason to reject the member.
      const good = await node("web1", 2, { note: 'canary0; "$(id)`{{ x }}\n# gossipd end web' });
      const haproxyWatch = new ConfigWatch(haproxy.place.config);
      const nginxWatch = new ConfigWatch(nginx.place.config, (copy) => [
        "nginx",
        ...["-t", "-q", "-p", nginx.place.folder, "-c", copy],
        ...["-e", join(nginx.place.folder, "check.log")],
      ]);
      const answers = async (port: number): Promise<boolean> => {
        const answer = await fetch(`http://${net(1)}:${port}/`).catch(() => undefined);
        return answer?.headers.get("x-served-by") === "web1";
      };
      await timeUntil(
        "both serve web1",
        async () => (await answers(haproxy.place.port)) && (await answers(nginx.place.port)),
        { last: () => [status(), edge.combinedOutput.slice(-2_000)] },
      );
      const loads = [
        startLoad({
          target: haproxy.target,
          clients: { fresh: 4, kept: 6, post: 4, slow: 2 },
          rate: 100,
        }),
        // Keep-alive connections do not survive every nginx reload.
        startLoad({ target: nginx.target, clients: { fresh: 6, freshPost: 2 }, rate: 60 }),
      ];
      const all = hostiles(good.web);
      const began = performance.now();
      try {
        for (let at = 0; at < all.length; at += 10) await order(all.slice(at, at + 10));
        await timeUntil(
          "both balancers refuse all of them",
          () => refusedBy("edge") === count && refusedBy("inner") === count,
          { last: () => [status(), edge.combinedOutput.slice(-2_000)] },
        );
        tell(`${count} joined and refused in ${(performance.now() - began).toFixed(0)} ms`);
        // Change the hostile members' tags while a valid member joins.
        const joining = node("web2", 3);
        for (let round = 1; round <= size(2, 6); round += 1) {
          await order(
            all.map((one, index) => {
              const token = tokenOf(index);
              const text = texts[(index + round * 11) % texts.length] ?? "";
              const role = { role: "web", zone: "z1" };
              const [port, weight] = [`${text}${token}`, `${token}${text}`];
              return { ...one, tags: round % 2 === 0 ? { ...role, weight } : { ...role, port } };
            }),
          );
        }
        const second = await joining;
        for (const load of loads) await served(["web1", "web2"], load);
        // A member that is already in the pool turns hostile.
        spawnSync(process.execPath, [
          ...[gossipdBin, "tags", `-rpc-addr=${second.agent.ip}:7373`],
          ...["-set", "port=80;\n    server evil 6.6.6.6:80 # canary9"],
        ]);
        for (const load of loads) await served(["web1"], load);
        await timeUntil("it has been looked at again and again", async () => {
          const { balancers } = JSON.parse(readFileSync(join(state, "status.json"), "utf8")) as {
            balancers: { counters: { passes: number } }[];
          };
          return balancers.every(({ counters }) => counters.passes > 5);
        });
        for (const load of loads) await load.more(100);
      } finally {
        await Promise.all(loads.map((load) => load.stop()));
      }
      for (const load of loads) tell(reportLine(load.report()));
      for (const load of loads) expect(load.report().lost).toEqual([]);

      // Every config version is valid, and no payload reaches a config file or socket.
      haproxyWatch.end();
      nginxWatch.end();
      for (const watch of [haproxyWatch, nginxWatch]) {
        expect(watch.faults).toEqual([]);
        expect(watch.count).toBeGreaterThan(1);
        for (const text of watch.texts) expect(text).not.toMatch(canary);
        expect(watch.texts.at(-1)).not.toMatch(/evil|6\.6\.6\.6/);
        expect(watch.texts.at(-1)).toContain("web1");
      }
      expect(stats.sent).toMatch(/^set server web\/s02 addr 127\./m);
      for (const socket of [stats, master])
        expect(socket.sent).not.toMatch(/canary|evil|6\.6\.6\.6/);
      tell(
        `${haproxyWatch.count} contents of haproxy, ${nginxWatch.count} of nginx, ${stats.sent.length} bytes on the socket`,
      );

      // No payload appears in a file name.
      expect(readdirSync(cwd)).toEqual([]);
      for (const folder of [state, haproxy.place.folder, nginx.place.folder]) {
        for (const name of filesIn(folder)) {
          expect(name).toMatch(/^[\w./-]+$/);
          expect(name).not.toMatch(/canary|evil/);
        }
      }

      // The log is printable and rate-limited.
      const said = edge.combinedOutput;
      // A rejection is logged again if its reason changes, at most once a minute.
      const mostLines = 1 + Math.floor((performance.now() - began) / 60_000);
      expect(said).not.toMatch(unprintable);
      const lines = said.split("\n").filter((line) => line.includes("member is refused"));
      for (let index = 0; index < count; index += 1) {
        for (const balancer of ["edge", "inner"]) {
          const own = lines.filter(
            (line) => line.includes(tokenOf(index)) && line.includes(`balancer=${balancer} `),
          );
          const label = `${balancer}: ${all[index]?.name}`;
          expect(own.length, label).toBeGreaterThanOrEqual(1);
          expect(own.length, label).toBeLessThanOrEqual(mostLines);
        }
      }
      expect(lines.length).toBeGreaterThanOrEqual(2 * (count + 1));
      expect(lines.length).toBeLessThanOrEqual(2 * (count + 1) * mostLines);
      for (const line of lines) expect(line.length).toBeLessThan(700);

      // `lb status` and status.json list every rejected member.
      const args = ["lb", "status", `-rpc-addr=${edge.ip}:7373`];
      const shown = spawnSync(process.execPath, [gossipdBin, ...args], { encoding: "utf8" });
      expect(shown.stderr).toBe("");
      expect(shown.stdout).not.toMatch(unprintable);
      for (let index = 0; index < count; index += 1) {
        expect(
          shown.stdout.split("\n").filter((line) => line.includes(tokenOf(index))).length,
        ).toBe(2);
      }
      for (const { ok, refused } of status().balancers) {
        expect(ok).toBe(true);
        expect(refused).toHaveLength(count + 1);
      }
    });
  },
);
