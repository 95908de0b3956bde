import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { HttpConnection } from "./http-connection.ts";
import type { Host } from "./network.ts";

export const recipeNames = [
  "README",
  "update-nginx.sh",
  "haproxy.sh",
  "nginx.sh",
  "lb-haproxy",
  "lb-nginx",
  "lb-nginx-guide",
] as const;

export type RecipeName = (typeof recipeNames)[number];

/** The commands of a recipe. Their paths are those of a real host. */
interface Setup {
  readonly files: Readonly<Record<string, string>>;
  readonly proxyCommand: string;
  readonly agentFlags: readonly string[];
}

const port = 8_000;

const haproxyCommand = "haproxy -W -S /run/haproxy-master.sock -p /run/haproxy.pid -f /etc/proxy";
const nginxCommand = "nginx -e /var/log/nginx/error.log -c /etc/proxy";

/** The guides add a site to a distribution's nginx. This replaces the distribution's main file. */
const nginxMainFile = `daemon off;
pid /run/nginx.pid;
error_log /var/log/nginx/error.log;
events {}
http { access_log off; include conf.d/*.conf; }
`;
const nginxSiteCommand = "nginx -e /var/log/nginx/error.log -c /etc/nginx/nginx.conf";

const readShippedFile = (root: string, path: string): string =>
  readFileSync(join(root, path), "utf8");

/** Returns the files that the commands of a page create, by name. */
function readHereDocuments(root: string, page: string): Readonly<Record<string, string>> {
  const blocks = readShippedFile(root, page).matchAll(/^cat >(\S+) <<'EOF'\n(.*?)^EOF$/gms);
  return Object.fromEntries(Array.from(blocks, ([, name, text]) => [name, text]));
}

const readNginxSample = (root: string, path: string): string =>
  `daemon off;\n${readShippedFile(root, path)}`;

const createPoolFlags = (...handlers: readonly string[]): readonly string[] => [
  "-handler-pool=role=web",
  ...handlers.map((handler) => `-event-handler=${handler}`),
];

const createLbFile = (keys: object): string =>
  JSON.stringify({
    state_dir: "state",
    balancers: [{ config: "/etc/proxy", ...keys, pools: [{ members: "role=web", port: 8080 }] }],
  });

const setups: Readonly<Record<RecipeName, (root: string) => Setup>> = {
  README(root) {
    return {
      files: {
        ...readHereDocuments(root, "README.md"),
        "reload-haproxy.sh": readShippedFile(root, "handlers/reload-haproxy.sh"),
        "web.cfg": "backend web\n",
      },
      proxyCommand: "haproxy -W -S /etc/master.sock -f /etc/",
      agentFlags: createPoolFlags("member-join,member-leave,member-failed=/etc/update.sh"),
    };
  },
  "update-nginx.sh"(root) {
    const guide = readHereDocuments(root, "docs/guides/handlers.md");
    return {
      files: {
        "update-nginx.sh": guide["update-nginx.sh"] ?? "",
        "nginx/nginx.conf": nginxMainFile,
        "nginx/conf.d/web.conf": guide["/etc/nginx/conf.d/web.conf"] ?? "",
        "nginx/reload-nginx.sh": readShippedFile(root, "handlers/reload-nginx.sh"),
        "nginx/conf.d/web.servers": "server 127.0.0.1:1 down;\n",
      },
      proxyCommand: nginxSiteCommand,
      agentFlags: createPoolFlags("member-join,member-leave,member-failed=/etc/update-nginx.sh"),
    };
  },
  "haproxy.sh": (root) => ({
    files: { proxy: readShippedFile(root, "handlers/haproxy.cfg") },
    proxyCommand: haproxyCommand,
    agentFlags: createPoolFlags(join(root, "handlers/haproxy.sh")),
  }),
  "nginx.sh": (root) => ({
    files: { proxy: readNginxSample(root, "handlers/nginx.conf") },
    proxyCommand: nginxCommand,
    agentFlags: createPoolFlags(join(root, "handlers/nginx.sh")),
  }),
  "lb-haproxy": (root) => ({
    files: {
      proxy: readShippedFile(root, "handlers/lb/haproxy.cfg"),
      "lb.json": createLbFile({ kind: "haproxy", master_socket: "/run/haproxy-master.sock" }),
    },
    proxyCommand: haproxyCommand,
    agentFlags: ["-lb=/etc/lb.json"],
  }),
  "lb-nginx": (root) => ({
    files: {
      proxy: readNginxSample(root, "handlers/lb/nginx.conf"),
      "lb.json": createLbFile({ kind: "nginx", generation: "http://127.0.0.1:8081/generation" }),
    },
    proxyCommand: nginxCommand,
    agentFlags: ["-lb=/etc/lb.json"],
  }),
  "lb-nginx-guide"(root) {
    const guide = readHereDocuments(root, "docs/guides/nginx.md");
    const lbFile: object = JSON.parse(guide["/etc/gossipd/lb/lb.json"] ?? "");
    return {
      files: {
        "nginx/nginx.conf": nginxMainFile,
        "nginx/conf.d/gossipd-web.conf": guide["/etc/nginx/conf.d/gossipd-web.conf"] ?? "",
        "lb.json": JSON.stringify({ ...lbFile, state_dir: "state" }),
      },
      proxyCommand: nginxSiteCommand,
      agentFlags: ["-lb=/etc/lb.json"],
    };
  },
};

/**
 * A proxy that is set up from the shipped files, with only their paths and listen addresses changed.
 * The caller starts its agent.
 */
export class Recipe {
  readonly target: { readonly host: string; readonly port: number };
  /** The options for the agent that manages the proxy. */
  readonly agentOptions: {
    readonly args: readonly string[];
    readonly env: Readonly<Record<string, string>>;
  };
  readonly #root = createTempDir("recipe");
  readonly #process: ManagedProcess;

  /** `root` is the package that supplies the files. */
  constructor(name: RecipeName, { ip, within }: Host, root = packageRoot) {
    const { agentFlags, files, proxyCommand } = setups[name](root);
    const relocate = (text: string): string =>
      text
        .replace(/(?<=^|[ "=-])\/(?:etc|run|var)\//g, (path) => this.#root + path)
        .replace(/(?<=bind |listen |BIND-):?80(?:00)?\b/g, `${ip}:${port}`)
        .replace(/127\.0\.0\.1(?=:80(?:00|81))/g, ip);
    for (const directory of ["etc/nginx/conf.d", "run/haproxy", "var/log/nginx"])
      mkdirSync(join(this.#root, directory), { recursive: true });
    for (const [file, text] of Object.entries(files))
      writeFileSync(join(this.#root, "etc", file), relocate(text), { mode: 0o755 });
    const env = {
      PATH: `${process.env.PATH}:/usr/sbin:/sbin`,
      LB_DIR: relocate("/etc/"),
      HAPROXY_CFG: relocate("/etc/proxy"),
      HAPROXY_MASTER_SOCKET: relocate("/run/haproxy-master.sock"),
      HAPROXY_PID_FILE: relocate("/run/haproxy.pid"),
      NGINX_CFG: relocate("/etc/proxy"),
      NGINX_PID_FILE: relocate("/run/nginx.pid"),
    };
    this.target = { host: ip, port };
    this.agentOptions = { args: agentFlags.map(relocate), env };
    this.#process = new ManagedProcess(name, relocate(proxyCommand).split(" "), { within, env });
  }

  waitUntilStarted(): Promise<void> {
    return this.#process.waitFor("responds", async () => {
      const connection = new HttpConnection(this.target);
      const request = { method: "GET", path: "/", host: "web", keepAlive: false } as const;
      const outcome = await connection.send(request, 5_000);
      connection.destroy();
      return outcome.kind === "answer" || outcome.failure === "status";
    });
  }

  /** Returns the current content of one of the recipe's files. */
  readFile(name: string): string {
    return readFileSync(join(this.#root, "etc", name), "utf8");
  }

  async stopProxy(): Promise<void> {
    await this.#process.stop();
  }

  async stop(): Promise<void> {
    await this.stopProxy();
    removeTempDir(this.#root);
  }
}
