import { timeUntil } from "../../support/harness/waiting.ts";
import { browserClients, LoadGenerator } from "../../traffic/support/load-client.ts";
import { docker } from "../support/engine.ts";
import { ComposeProject, replicaFilter } from "../support/project.ts";

export interface LabOptions {
  /** Name of the Compose file. */
  readonly file: string;
  /** A copy of docker/lab to run instead. */
  readonly directory?: string;
}

/**
 * A test client for docker/lab. It observes the stack as an operator would, through the stats page
 * and `docker ps`.
 */
export class Lab {
  readonly project: ComposeProject;
  #address = "";

  constructor(options: LabOptions) {
    this.project = new ComposeProject({ stack: "lab", ...options });
  }

  /** Starts the stack as the README describes and waits until all web servers are in service. */
  async up(): Promise<void> {
    await this.start();
    await this.waitForStatsPage();
  }

  /** Starts the given services, or all of them, without waiting for the web servers. */
  async start(...services: string[]): Promise<void> {
    await this.project.up(...services);
    this.#address = await this.project.address(await this.project.container("ha"));
  }

  /** The proxy's client-facing address. */
  get target(): { readonly host: string; readonly port: number } {
    return { host: this.#address, port: 8080 };
  }

  /** Starts mixed load. The slow clients always have a request in flight. */
  startLoad(): LoadGenerator {
    return LoadGenerator.start({
      target: this.target,
      clients: {
        fresh: 4,
        kept: 6,
        post: 4,
        freshPost: 2,
        slow: 2,
        slowPost: 1,
        ...browserClients,
      },
      rate: 120,
    });
  }

  /** Runs `docker compose up -d --scale web=COUNT` to completion. */
  async scale(count: number): Promise<void> {
    await this.project.compose("up", "-d", "--no-recreate", "--scale", `web=${count}`);
  }

  /** Returns the name of the stack's network. */
  async network(): Promise<string> {
    const format = "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}";
    return await docker("inspect", "-f", format, await this.project.container("ha"));
  }

  /** Returns the sorted IDs of the running web containers. */
  async runningContainers(): Promise<string[]> {
    const lines = await docker(
      ...["ps", "--format", "{{.ID}}"],
      ...["--filter", `label=com.docker.compose.project=${this.project.name}`],
      ...["--filter", "label=com.docker.compose.service=web"],
      ...["--filter", replicaFilter],
    );
    return lines
      .split("\n")
      .filter((id) => id !== "")
      .sort();
  }

  /**
   * Returns the sorted servers on the stats page. A server that is up appears as its 12-character
   * container ID, and any other as its name and state.
   */
  async statsPageServers(): Promise<string[]> {
    const text = await fetch(`http://${this.#address}:1936/`).then(
      (response) => response.text(),
      () => '<tr class="no page"><a name="web/HAProxy">',
    );
    return text
      .split("<tr ")
      .slice(1)
      .flatMap((row) => {
        const name = /<a name="web\/([^"]+)"/.exec(row)?.[1];
        const state = /^class="([^"]+)"/.exec(row)?.[1];
        if (name === undefined || name === "Backend") return [];
        return state === "active_up" ? name.slice(0, 12) : `${name} (${state})`;
      })
      .sort();
  }

  /** Waits until the stats page lists exactly the running containers. */
  async waitForStatsPage(): Promise<number> {
    let seen: unknown;
    return await timeUntil(
      "the stats page lists exactly the running containers",
      async () => {
        const [page, running] = await Promise.all([
          this.statsPageServers(),
          this.runningContainers(),
        ]);
        seen = { page, running };
        return page.join() === running.join();
      },
      { interval: 100, last: () => seen },
    );
  }
}
