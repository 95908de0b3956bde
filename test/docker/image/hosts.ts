import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { docker, gossipdImage } from "../support/engine.ts";

const prefix = "gossipd-test-image";

/**
 * An image with network tools, which is run in another container's network namespace, and with
 * Serf.
 */
export const toolsImage = `${prefix}-tools`;

export interface HostOptions {
  /** Networks from {@link Hosts.network}, attached in this order. */
  readonly networks?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Extra flags for `docker create`. */
  readonly flags?: readonly string[];
  /** Overrides the image's default command. */
  readonly command?: readonly string[];
  readonly image?: string;
}

/** Builds an image from Dockerfile lines with the given build context, or an empty one. */
export async function buildImage(
  tag: string,
  lines: readonly string[],
  context?: string,
): Promise<void> {
  const directory = createTempDir("image");
  try {
    writeFileSync(join(directory, "Dockerfile"), `${lines.join("\n")}\n`);
    await docker(
      "build",
      "--quiet",
      "-t",
      tag,
      "-f",
      join(directory, "Dockerfile"),
      context ?? directory,
    );
  } finally {
    removeTempDir(directory);
  }
}

/** Tracks the containers and networks of one test, so that {@link remove} can delete them. */
export class Hosts {
  readonly #containers = new Set<string>();
  readonly #networks: string[] = [];

  /** Builds the tools image. Call once before all tests. */
  static async prepare(): Promise<void> {
    await buildImage(toolsImage, [
      "FROM debian:bookworm-slim",
      "RUN apt-get update && apt-get install -y --no-install-recommends iptables iproute2 serf && rm -rf /var/lib/apt/lists/*",
    ]);
  }

  /** Creates a bridge network and returns its Docker name. */
  async network(name: string): Promise<string> {
    const fullName = `${prefix}-${name}`;
    await docker("network", "rm", fullName).catch(() => {});
    await docker("network", "create", fullName);
    this.#networks.push(fullName);
    return fullName;
  }

  /** Starts a container with `name` as its hostname and network alias. */
  async start(name: string, options: HostOptions = {}): Promise<Host> {
    const { command = [], env = {}, flags = [], image = gossipdImage, networks = [] } = options;
    const fullName = `${prefix}-${name}`;
    const [first, ...otherNetworks] = networks;
    await docker("rm", "-f", fullName).catch(() => {});
    await docker(
      ...["create", "--name", fullName, "--hostname", name, ...flags],
      ...(first === undefined ? [] : ["--network", first, "--network-alias", name]),
      ...Object.entries(env).flatMap(([key, value]) => ["-e", `${key}=${value}`]),
      ...[image, ...command],
    );
    this.#containers.add(fullName);
    for (const network of otherNetworks) {
      await docker("network", "connect", "--alias", name, network, fullName);
    }
    await docker("start", fullName);
    return new Host(fullName);
  }

  async remove(): Promise<void> {
    if (this.#containers.size > 0) await docker("rm", "-f", ...this.#containers);
    for (const network of this.#networks) await docker("network", "rm", network);
  }
}

/** A running container. */
export class Host {
  readonly name: string;

  constructor(name: string) {
    this.name = name;
  }

  /**
   * Runs a command in the container. Rejects with its output if it exits with a non-zero status.
   */
  async exec(...command: string[]): Promise<string> {
    return await docker("exec", this.name, ...command);
  }

  /** Like {@link exec}, but reports failure in the result instead of rejecting. */
  async tryExec(...command: string[]): Promise<{ ok: boolean; output: string }> {
    return await this.exec(...command).then(
      (output) => ({ ok: true, output }),
      (error: Error) => ({ ok: false, output: error.message }),
    );
  }

  /**
   * Runs a shell command with NET_ADMIN in the container's network namespace, to change routes or
   * firewall rules.
   */
  async configureNetwork(command: string): Promise<string> {
    const network = ["--network", `container:${this.name}`, "--cap-add", "NET_ADMIN"];
    return await docker("run", "--rm", ...network, toolsImage, "sh", "-c", command);
  }

  async address(network: string): Promise<string> {
    const format = `{{(index .NetworkSettings.Networks "${network}").IPAddress}}`;
    return await docker("inspect", "-f", format, this.name);
  }

  /** Returns Docker's health status: `starting`, `healthy` or `unhealthy`. */
  async health(): Promise<string> {
    return await docker("inspect", "-f", "{{.State.Health.Status}}", this.name);
  }

  async logs(): Promise<string> {
    return await docker("logs", this.name);
  }

  /** Returns the agent's member list by name, with values like `alive 10.0.0.1:7946`. */
  async members(): Promise<Record<string, string>> {
    const { output, ok } = await this.tryExec("gossipd", "members", "-format=json");
    if (!ok) return {};
    const { members } = JSON.parse(output) as {
      members: readonly { name: string; addr: string; status: string }[];
    };
    return Object.fromEntries(members.map(({ addr, name, status }) => [name, `${status} ${addr}`]));
  }
}
