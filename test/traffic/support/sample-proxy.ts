import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { sendSocketCommand } from "./haproxy.ts";
import type { Host } from "./network.ts";

export const proxyNames = ["haproxy", "nginx", "caddy", "traefik"] as const;

export type ProxyName = (typeof proxyNames)[number];

export interface SampleOptions {
  /** Overrides keys of the balancer in the sample's lb.json. */
  readonly balancer?: Readonly<Record<string, unknown>>;
  /** Shell commands that change the installed samples before the proxy starts. */
  readonly setUp?: string;
}

interface ProxySetup {
  /** The proxy's main config file. The other sample files are installed in /etc/gossipd/lb. */
  readonly mainFile: string;
  /** The command line, in which `%f` is the main config file. */
  readonly command: string;
}

const setups: Readonly<Record<ProxyName, ProxySetup>> = {
  haproxy: { mainFile: "haproxy.cfg", command: "haproxy -W -f %f" },
  nginx: { mainFile: "nginx.conf", command: "nginx -e /var/log/nginx/error.log -c %f" },
  caddy: { mainFile: "Caddyfile", command: "caddy run --config %f" },
  traefik: { mainFile: "traefik.yml", command: "traefik --configFile %f" },
};

/** Changes that keep a proxy in the foreground and stop it from contacting the Internet. */
const sampleEdits: Readonly<Record<string, (text: string) => string>> = {
  "nginx.conf": (text) => `daemon off;\n${text}`,
  "Caddyfile.liquid": (text) => text.replace(/^\{$/m, "{\n\tlocal_certs\n\tskip_install_trust"),
  "traefik.yml": (text) => `${text}global: { checkNewVersion: false, sendAnonymousUsage: false }\n`,
};

/**
 * A proxy that runs from its sample files in handlers/lb/services. It has its own network namespace,
 * and the paths in the samples are moved into a temporary directory.
 */
export class SampleProxy {
  readonly lbFile: string;
  readonly #name: ProxyName;
  readonly #root = createTempDir("sample");
  readonly #env = {
    PATH: `${process.env.PATH}:/usr/sbin:/sbin`,
    XDG_CONFIG_HOME: this.#root,
    XDG_DATA_HOME: this.#root,
  };
  readonly #within: readonly string[];
  readonly #child: ManagedProcess;

  constructor(name: ProxyName, { within }: Host, { balancer, setUp = "" }: SampleOptions) {
    const { command, mainFile } = setups[name];
    this.#name = name;
    this.#within = within;
    this.lbFile = join(this.#root, "etc/gossipd/lb/lb.json");
    this.#installSamples();
    this.runScript(setUp);
    const [sample] = JSON.parse(readFileSync(this.lbFile, "utf8")).balancers;
    const config = { state_dir: "state", balancers: [{ ...sample, ...balancer }] };
    writeFileSync(this.lbFile, JSON.stringify(config));
    const argv = this.#relocate(command.replace("%f", `/etc/${name}/${mainFile}`)).split(" ");
    if (name === "haproxy") argv.push(...this.#readHaproxyOptions());
    this.#child = new ManagedProcess(name, argv, { within, env: this.#env });
  }

  /** Runs shell commands on the proxy's host, with their paths moved, and returns their output. */
  runScript(script: string): string {
    const [program = "", ...args] = [...this.#within, "sh", "-ec", this.#relocate(script)];
    const options = { cwd: this.#root, env: this.#env, stdio: "pipe", encoding: "utf8" } as const;
    return execFileSync(program, args, options);
  }

  get child(): ManagedProcess {
    return this.#child;
  }

  /** Returns the PID of HAProxy's current worker, which changes with every reload. */
  async readWorkerPid(): Promise<number> {
    const info = await sendSocketCommand(join(this.#root, "run/haproxy/admin.sock"), "show info");
    const pid = /^Pid: (\d+)/m.exec(info)?.[1];
    if (pid === undefined) throw new Error(`HAProxy did not report its PID: ${info}`);
    return Number(pid);
  }

  async stop(): Promise<void> {
    await this.#child.stop(3_000);
    removeTempDir(this.#root);
  }

  /** Returns the options that Debian's systemd unit adds to HAProxy's command line. */
  #readHaproxyOptions(): readonly string[] {
    const script = `EXTRAOPTS="-S /run/haproxy-master.sock"
      [ ! -e /etc/default/haproxy ] || . /etc/default/haproxy
      printf %s "$EXTRAOPTS"`;
    return this.runScript(script).split(" ");
  }

  #installSamples(): void {
    const name = this.#name;
    const { mainFile } = setups[name];
    const directories = [`etc/${name}/dynamic`, "etc/gossipd/lb", `run/${name}`, `var/log/${name}`];
    for (const directory of [...directories, "etc/default"])
      mkdirSync(join(this.#root, directory), { recursive: true });
    // Caddy has no sample for its main file, which gossipd generates. It starts with an empty site.
    writeFileSync(join(this.#root, "etc", name, mainFile), ":80\n");
    const samples = join(packageRoot, "handlers/lb/services", name);
    for (const file of readdirSync(samples)) {
      const text = this.#relocate(readFileSync(join(samples, file), "utf8"));
      const path = join(this.#root, "etc", file === mainFile ? name : "gossipd/lb", file);
      const { mode } = statSync(join(samples, file));
      writeFileSync(path, sampleEdits[file]?.(text) ?? text, { mode });
    }
  }

  #relocate(text: string): string {
    return text.replace(/(?<=[ "])\/(?:etc|run|var)\//g, (path) => this.#root + path);
  }
}
