import { chmodSync, copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readCodeBlock, root } from "../../support/docs/doc-pages.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { findProgram } from "../../support/system/programs.ts";
import { type Host, Network } from "../../traffic/support/network.ts";
import { hostsGuide } from "../production/site.ts";
import { run } from "../support/engine.ts";

/** Hosts in network namespaces, each with its own Docker engine and SSH server. */
export class SshHosts {
  /** Makes `ssh` use the guide's settings and this test's key. */
  readonly env: Readonly<Record<string, string>>;
  readonly #directory = createTempDir("hosts");
  readonly #network: Network;
  readonly #engines: ManagedProcess[] = [];

  constructor(count: number) {
    this.#network = new Network(count, { connected: true });
    this.env = { PATH: `${join(this.#directory, "bin")}:${process.env.PATH}` };
  }

  get addresses(): readonly string[] {
    return this.#network.hosts.map(({ ip }) => ip);
  }

  async start(): Promise<void> {
    await this.#configureClient();
    await Promise.all(this.#network.hosts.map((host) => this.#boot(host)));
  }

  /** Runs `docker` on a host, and returns its trimmed stdout. */
  async docker(address: string, ...args: string[]): Promise<string> {
    return (await run("docker", ["--host", `ssh://${address}`, ...args], { env: this.env })).trim();
  }

  /** Plugs or unplugs a host's cable. */
  setLink(address: string, isUp: boolean): void {
    this.#network.setLink(this.#network.host(this.addresses.indexOf(address)), isUp);
  }

  async remove(): Promise<void> {
    await Promise.all(this.#engines.map((engine) => engine.stop(120_000)));
    this.#network.remove();
    removeTempDir(this.#directory);
  }

  /** ssh finds its configuration through the user database, so only a wrapper can select another. */
  async #configureClient(): Promise<void> {
    const directory = this.#directory;
    chmodSync(directory, 0o755);
    await run("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", join(directory, "key")]);
    const settings = readCodeBlock(hostsGuide, "text", "ControlMaster")
      .replace("10.0.0.*", this.addresses.join(" "))
      .replace("~/.ssh", directory);
    const testSettings = [
      `IdentityFile ${directory}/key`,
      `UserKnownHostsFile ${directory}/known-hosts`,
      "StrictHostKeyChecking accept-new",
      "BatchMode yes",
    ];
    writeFileSync(join(directory, "config"), `${settings}${testSettings.join("\n")}\n`);
    mkdirSync(join(directory, "bin"));
    const wrapper = `#!/bin/sh\nexec ${findProgram("ssh")} -F ${directory}/config "$@"\n`;
    writeFileSync(join(directory, "bin/ssh"), wrapper, { mode: 0o755 });
  }

  async #boot({ ip, within }: Host): Promise<void> {
    const home = join(this.#directory, ip);
    mkdirSync(join(home, ".ssh"), { recursive: true });
    copyFileSync(join(this.#directory, "key.pub"), join(home, ".ssh/authorized_keys"));
    const engine = new ManagedProcess(`the host ${ip}`, [
      ...["sh", "-c", `exec "$@" 8</run/netns/${within.at(-1)}`, "-"],
      join(root, "test/docker/support/with-engine.sh"),
      ...[join(import.meta.dirname, "host.sh"), ip, home],
    ]);
    this.#engines.push(engine);
    await engine.waitFor("serves SSH", () => engine.stderr.includes("Server listening"), 180_000);
  }
}
