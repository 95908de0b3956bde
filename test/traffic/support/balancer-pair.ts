import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { KeepalivedTrackFile, keepalivedTrackValues } from "../../../src/lb/report/track-file.js";
import { packageRoot } from "../../support/harness/agent-process.js";
import { ManagedProcess } from "../../support/harness/managed-process.js";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.js";
import { timeUntil } from "../../support/harness/waiting.js";
import { defaultsSection, globalSection, Haproxy, type HaproxyLayout } from "./haproxy.js";
import { type Host, Network } from "./network.js";
import { WebProcess } from "./web-process.js";

const samples = join(packageRoot, "handlers", "lb");

const noop = (): void => {};
const silentLog = { trace: noop, debug: noop, info: noop, warn: noop, error: noop };

/** A host that runs HAProxy and keepalived. */
export interface BalancerHost {
  readonly host: Host;
  readonly haproxy: Haproxy;
  readonly track: KeepalivedTrackFile;
}

export interface KeepalivedPairOptions {
  /** Overrides the sample configuration's `advert_int`. */
  readonly advertSeconds?: number;
}

/**
 * Two hosts that share a virtual IP, configured as in handlers/lb/keepalived.conf, in front of one
 * web server. The caller writes the track files in place of gossipd.
 */
export class KeepalivedPair {
  readonly network = new Network(2, { connected: true });
  readonly #address = this.network.ip.replace(/\.254$/, ".100");
  readonly #directory = createTempDir("vip");
  readonly #balancers: BalancerHost[] = [];
  readonly #processes: { stop(): Promise<unknown> }[] = [];

  private constructor() {}

  static async start(options: KeepalivedPairOptions = {}): Promise<KeepalivedPair> {
    const pair = new KeepalivedPair();
    try {
      await pair.#start(options);
    } catch (error) {
      await pair.stop();
      throw error;
    }
    return pair;
  }

  /** The virtual IP and the port on which both proxies listen. */
  get target(): { readonly host: string; readonly port: number } {
    return { host: this.#address, port: this.#balancers[0]?.haproxy.layout.port ?? 0 };
  }

  peerOf(balancer: BalancerHost): BalancerHost {
    return this.#balancers.find((other) => other !== balancer) as BalancerHost;
  }

  /** Waits until exactly one balancer holds the virtual IP, and returns it. */
  async findHolder(): Promise<BalancerHost> {
    let holders: BalancerHost[] = [];
    await timeUntil("exactly one balancer holds the virtual IP", async () => {
      holders = [];
      for (const balancer of this.#balancers) {
        if (await this.#holdsAddress(balancer.host)) holders.push(balancer);
      }
      return holders.length === 1;
    });
    return holders[0] as BalancerHost;
  }

  async waitForHolder(expected: BalancerHost): Promise<void> {
    const isHolder = async (): Promise<boolean> => (await this.findHolder()) === expected;
    await timeUntil(`${expected.host.ip} holds the virtual IP`, isHolder, { interval: 50 });
  }

  resetPriorities(): void {
    for (const { track } of this.#balancers) track.set(keepalivedTrackValues.normal);
  }

  async stop(): Promise<void> {
    for (const running of this.#processes.splice(0).reverse()) await running.stop();
    this.network.remove();
    removeTempDir(this.#directory);
  }

  async #start(options: KeepalivedPairOptions): Promise<void> {
    const web = await WebProcess.start({ name: "web", ip: this.network.ip });
    this.#processes.push(web.child);
    const [first, second] = [this.network.host(0), this.network.host(1)];
    await this.#startBalancer(first, second, web, options);
    await this.findHolder();
    await this.#startBalancer(second, first, web, options);
  }

  async #startBalancer(
    host: Host,
    peer: Host,
    web: WebProcess,
    { advertSeconds }: KeepalivedPairOptions,
  ): Promise<void> {
    const haproxy = await Haproxy.start({
      ip: "0.0.0.0",
      within: host.within,
      renderConfig: (layout) => renderProxyConfig(layout, web),
    });
    this.#processes.push(haproxy);
    const path = (suffix: string): string => join(this.#directory, `${host.ip}${suffix}`);
    const track = new KeepalivedTrackFile(path(".track"), silentLog);
    track.set(keepalivedTrackValues.normal);
    const config = renderKeepalivedConfig({
      "/etc/gossipd/check-haproxy.sh": `${samples}/check-haproxy.sh`,
      "/run/haproxy/admin.sock": haproxy.layout.statsSocket,
      "/run/gossipd/address": path(".track"),
      "192.0.2.11": host.ip,
      "192.0.2.12": peer.ip,
      "192.0.2.10/24": `${this.#address}/24`,
      ...(advertSeconds === undefined ? {} : { "advert_int 0.1": `advert_int ${advertSeconds}` }),
    });
    writeFileSync(path(".conf"), config);
    const pidFiles = ["-p", "-r", "-c"].flatMap((flag) => [flag, path(`${flag}.pid`)]);
    const keepalived = new ManagedProcess(
      "keepalived",
      ["keepalived", "-n", "-l", "-P", "-f", path(".conf"), ...pidFiles],
      { within: host.within, env: { PATH: `${process.env.PATH}:/usr/sbin:/sbin` } },
    );
    this.#processes.push(keepalived);
    await keepalived.waitFor("enters the BACKUP state", () =>
      keepalived.combinedOutput.includes("BACKUP STATE"),
    );
    this.#balancers.push({ host, haproxy, track });
  }

  async #holdsAddress({ within }: Host): Promise<boolean> {
    const [program = "", ...args] = [...within, "ip", "-o", "addr", "show", "dev", "eth0"];
    const { stdout } = await promisify(execFile)(program, args);
    return stdout.includes(`${this.#address}/`);
  }
}

function renderProxyConfig(layout: HaproxyLayout, web: WebProcess): string {
  return `${globalSection(layout)}
${defaultsSection}
frontend users
    bind :${layout.port}
    default_backend web

backend web
    server web ${web.address}
`;
}

/** Returns the sample configuration with each key replaced by its value. */
function renderKeepalivedConfig(replacements: Readonly<Record<string, string>>): string {
  let text = readFileSync(join(samples, "keepalived.conf"), "utf8");
  for (const [from, to] of Object.entries(replacements)) {
    if (!text.includes(from)) throw new Error(`keepalived.conf does not contain "${from}"`);
    text = text.replaceAll(from, to);
  }
  return text;
}
