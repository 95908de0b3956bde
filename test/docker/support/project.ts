import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { readShellBlock } from "../../support/docs/doc-pages.ts";
import { buildTimeout, docker, gossipdImage, run } from "./engine.ts";

const stacksDirectory = fileURLToPath(new URL("../../../docker/", import.meta.url));

/**
 * Selects the replicas of services. Compose also puts the project and service labels on the images that
 * it builds, so a container that `docker run` starts from one has them too.
 */
export const replicaFilter = "label=com.docker.compose.oneoff=False";

export interface ProjectOptions {
  /** Name of the directory under docker/. */
  readonly stack: string;
  /** The directory of a stack that is not under docker/. */
  readonly directory?: string;
  /** Compose file in that directory (default docker-compose.yml). With null, Compose finds its files. */
  readonly file?: string | null;
  readonly env?: Readonly<Record<string, string>>;
}

/** A Compose stack, by default one in docker/, run under a test-specific project name. */
export class ComposeProject {
  readonly name: string;
  readonly directory: string;
  readonly #file: string | null;
  readonly #env: Readonly<Record<string, string>>;

  constructor({ stack, directory, file = "docker-compose.yml", env = {} }: ProjectOptions) {
    const variant = file?.replace(/^docker-compose|\.ya?ml$/g, "").replace(/\W/g, "") ?? "";
    this.name = `gossipd-test-${stack}${variant}`;
    this.directory = directory ?? join(stacksDirectory, stack);
    this.#file = file;
    this.#env = { ...env, GOSSIPD_IMAGE: gossipdImage };
  }

  /** Runs `docker compose` for this project and resolves with its stdout. */
  async compose(...args: string[]): Promise<string> {
    const fileArgs = this.#file === null ? [] : ["-f", this.#file];
    const composeArgs = ["compose", "-p", this.name, ...fileArgs, ...args];
    const timeout = args[0] === "build" ? { timeout: buildTimeout } : {};
    return await run("docker", composeArgs, { cwd: this.directory, env: this.#env, ...timeout });
  }

  /** The directory and the variables with which a plain `docker compose` acts on this project. */
  get shellOptions(): { readonly cwd: string; readonly env: Readonly<Record<string, string>> } {
    const fileEnv = this.#file === null ? {} : { COMPOSE_FILE: this.#file };
    const env = { ...this.#env, ...fileEnv, COMPOSE_PROJECT_NAME: this.name };
    return { cwd: this.directory, env };
  }

  /** Runs shell commands from the manual, in which `docker compose` acts on this project. */
  async runCommands(commands: string): Promise<string> {
    return await run("sh", ["-ec", `exec </dev/null\n${commands}`], this.shellOptions);
  }

  /** Runs the block of the stack's README that contains `text`, except for building gossipd and `cd`. */
  async runReadmeBlock(text: string): Promise<string> {
    const block = readShellBlock(`docker/${basename(this.directory)}/README.md`, text);
    return await this.runCommands(block.replace(/^(docker build|cd) .*\n/gm, ""));
  }

  /** Removes leftovers of an earlier run, then builds and starts the stack. */
  async up(...args: string[]): Promise<void> {
    await this.down();
    await this.compose("build", "--quiet");
    await this.compose("up", "-d", ...args);
  }

  /** Stops and removes the project, including volumes and orphans. */
  async down(): Promise<void> {
    await this.compose("down", "-v", "--remove-orphans", "-t", "2");
  }

  /**
   * Returns the IDs of a service's containers, including stopped ones, ordered by container number.
   */
  async containers(service: string): Promise<string[]> {
    const format = '{{.Label "com.docker.compose.container-number"}} {{.ID}}';
    const filters = [
      `label=com.docker.compose.project=${this.name}`,
      `label=com.docker.compose.service=${service}`,
      replicaFilter,
    ];
    const lines = await docker(
      ...["ps", "-a", "--format", format],
      ...filters.flatMap((filter) => ["--filter", filter]),
    );
    const numbered = lines.split("\n").filter((line) => line !== "");
    return numbered
      .map((line) => line.split(" ") as [string, string])
      .sort(([a], [b]) => Number(a) - Number(b))
      .map(([, id]) => id);
  }

  /** Returns the ID of a service's container. Throws unless there is exactly one. */
  async container(service: string): Promise<string> {
    const [id, ...rest] = await this.containers(service);
    if (id === undefined || rest.length > 0) {
      throw new Error(
        `${this.name}: expected one ${service} container, found ${rest.length + (id ? 1 : 0)}`,
      );
    }
    return id;
  }

  /** Returns a container's IP address in its first network. */
  async address(container: string): Promise<string> {
    const format = "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}";
    const [first = ""] = (await docker("inspect", "-f", format, container)).trim().split(" ");
    return first;
  }

  /** Runs a shell command in the container of a service. */
  async exec(service: string, command: string): Promise<string> {
    return await docker("exec", await this.container(service), "sh", "-c", command);
  }

  /** Returns the last log lines of every container, for diagnosing a failed test. */
  async logs(lines = 60): Promise<string> {
    return await this.compose("logs", "--no-color", `--tail=${lines}`);
  }
}
