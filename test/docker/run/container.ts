import { timeUntil } from "../../support/harness/waiting.ts";
import { docker, run } from "../support/engine.ts";

export interface ContainerOptions {
  /** The hostname, and therefore the member name. The container name adds a prefix. */
  readonly name: string;
  readonly image: string;
  readonly network?: string;
  /** Extra flags for `docker run`. */
  readonly flags?: readonly string[];
  readonly entrypoint?: string;
  readonly args?: readonly string[];
}

/** A container started by a test. */
export class TestContainer {
  readonly name: string;
  readonly #id: string;

  private constructor(name: string, id: string) {
    this.name = name;
    this.#id = id;
  }

  /** Starts a container, first removing any leftover with the same name. */
  static async start(options: ContainerOptions): Promise<TestContainer> {
    const { args = [], entrypoint, flags = [], image, name, network } = options;
    const containerName = `gossipd-test-run-${name}`;
    await docker("rm", "-f", containerName).catch(() => {});
    const id = await docker(
      ...["run", "-d", "--name", containerName, "--hostname", name],
      ...(network === undefined ? [] : ["--network", network]),
      ...(entrypoint === undefined ? [] : ["--entrypoint", entrypoint]),
      ...flags,
      image,
      ...args,
    );
    return new TestContainer(name, id);
  }

  async address(): Promise<string> {
    const format = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
    return await docker("inspect", "-f", format, this.#id);
  }

  /** Runs a shell command in the container and returns its stdout. */
  async exec(command: string): Promise<string> {
    return `${await this.execProgram("sh", "-c", command)}\n`;
  }

  /** Runs a program in the container, which needs no shell, and returns its trimmed stdout. */
  async execProgram(...argv: string[]): Promise<string> {
    return await docker("exec", this.#id, ...argv);
  }

  /** Returns Docker's health status: `starting`, `healthy` or `unhealthy`. */
  async health(): Promise<string> {
    return await docker("inspect", "-f", "{{.State.Health.Status}}", this.#id);
  }

  /** Returns the number of zombie processes. */
  async countZombies(): Promise<number> {
    const states = await this.exec("cat /proc/[0-9]*/stat 2>/dev/null | sed 's/.*) //' | cut -c1");
    return states.split("\n").filter((state) => state === "Z").length;
  }

  /** Returns the member list of the container's agent. */
  async members(): Promise<{ name: string; status: string; tags: { state?: string } }[]> {
    const text = await this.exec("gossipd members -format=json");
    return (JSON.parse(text) as { members: [] }).members;
  }

  async statuses(): Promise<Record<string, string>> {
    const members = await this.members();
    return Object.fromEntries(members.map(({ name, status }) => [name, status]));
  }

  /** Waits until the container's agent sees `member` with the given `state` tag. */
  async waitForState(member: string, state: string): Promise<void> {
    await timeUntil(
      `${member} is ${state}`,
      async () =>
        (await this.members().catch(() => [])).some(
          ({ name, tags }) => name === member && tags.state === state,
        ),
      { interval: 200 },
    );
  }

  /**
   * Runs `docker stop`, and returns its duration and the exit status of PID 1. The grace period is long
   * enough that Docker only kills a container that hangs, which then has status 137.
   */
  async stop(): Promise<{ millis: number; status: number }> {
    const startedAt = performance.now();
    await docker("stop", "-t", "120", this.#id);
    const millis = performance.now() - startedAt;
    return {
      millis,
      status: Number(await docker("inspect", "-f", "{{.State.ExitCode}}", this.#id)),
    };
  }

  async signal(name: string): Promise<void> {
    await docker("kill", "--signal", name, this.#id);
  }

  async waitForLog(text: string): Promise<void> {
    await timeUntil(`${this.name} logs ${text}`, async () => (await this.logs()).includes(text), {
      interval: 200,
    });
  }

  /** Returns the container's combined stdout and stderr. */
  async logs(): Promise<string> {
    return await dockerLogs(this.#id);
  }

  async remove(): Promise<void> {
    await docker("rm", "-f", this.#id);
  }
}

async function dockerLogs(id: string): Promise<string> {
  // `docker logs` writes the container's stderr to its own stderr.
  return await run("sh", ["-c", 'docker logs "$0" 2>&1', id]);
}
