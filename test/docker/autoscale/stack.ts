import { randomBytes } from "node:crypto";
import { timeUntil } from "../../support/harness/waiting.ts";
import { docker } from "../support/engine.ts";
import { ComposeProject } from "../support/project.ts";

interface PoolEvent {
  readonly kind: string;
  readonly text: string;
}

/** A test client for the docker/autoscale stack. */
export class AutoscaleStack {
  readonly project = new ComposeProject({
    stack: "autoscale",
    env: {
      GOSSIPD_ENCRYPT_KEY: randomBytes(32).toString("base64"),
      DOCKER_SOCKET: (process.env.DOCKER_HOST ?? "").replace(/^unix:\/\//, ""),
    },
  });
  #service = { host: "", port: 8088 };
  #api = "";
  #prometheus = "";

  /** Looks up the containers' addresses. Call it again after a restart. */
  async resolveAddresses(): Promise<void> {
    const address = async (service: string): Promise<string> =>
      await this.project.address(await this.project.container(service));
    this.#service = { host: await address("balancer"), port: 8088 };
    this.#api = `http://${await address("controller")}:8000`;
    this.#prometheus = `http://${await address("prometheus")}:9090`;
  }

  /** The balancer's client-facing address. */
  get service(): { readonly host: string; readonly port: number } {
    return this.#service;
  }

  get api(): string {
    return this.#api;
  }

  async getJson(path: string): Promise<unknown> {
    return await (await fetch(`${this.#api}${path}`)).json();
  }

  async events(): Promise<PoolEvent[]> {
    return (await this.getJson("/events?limit=500")) as PoolEvent[];
  }

  /**
   * Waits until the target is `count`, that many servers are ready and none is in another phase.
   */
  async waitUntilReady(count: number): Promise<void> {
    let last: unknown;
    const isReady = async (): Promise<boolean> => {
      const stats = (await this.getJson("/services/web/stats").catch(() => undefined)) as
        | { target: number; servers?: Record<string, number> }
        | undefined;
      last = stats;
      const { ready = 0, ...otherCounts } = stats?.servers ?? {};
      return (
        ready === count &&
        stats?.target === count &&
        Object.values(otherCounts).every((value) => value === 0)
      );
    };
    await timeUntil(`${count} servers are ready`, isReady, { interval: 100, last: () => last });
  }

  /**
   * Returns the IDs of the pool's running containers in name order, optionally only the one called
   * `name`.
   */
  async containers(name?: string): Promise<string[]> {
    const labels = [
      `com.docker.compose.project=${this.project.name}`,
      "gossipd.autoscale.service=web",
      ...(name === undefined ? [] : [`gossipd.autoscale.name=${name}`]),
    ];
    const format = '{{.Label "gossipd.autoscale.name"}} {{.ID}}';
    const filters = labels.flatMap((label) => ["--filter", `label=${label}`]);
    const lines = await docker("ps", "--format", format, ...filters);
    return lines
      .split("\n")
      .filter((line) => line !== "")
      .sort()
      .map((line) => line.split(" ")[1] ?? "");
  }

  /** Runs an instant query and returns the values. */
  async queryPrometheus(expression: string): Promise<string[]> {
    const query = encodeURIComponent(expression);
    const response = await fetch(`${this.#prometheus}/api/v1/query?query=${query}`);
    const { data, error } = (await response.json()) as {
      data?: { result: { value: [number, string] }[] };
      error?: string;
    };
    if (data === undefined) throw new Error(`${expression}: ${error}`);
    return data.result.map(({ value: [, value] }) => value);
  }

  /** Returns each service's memory usage in MB, from `docker stats`. */
  async memoryUsage(services: readonly string[]): Promise<Record<string, number>> {
    const used: Record<string, number> = {};
    for (const service of services) {
      const id = await this.project.container(service);
      const text = await docker("stats", "--no-stream", "--format", "{{.MemUsage}}", id);
      const [, amount, unit] = /^([\d.]+)([KMG])iB/.exec(text) ?? [];
      const factor = { K: 1 / 1_024, M: 1, G: 1_024 }[unit ?? ""] ?? Number.NaN;
      used[service] = (Number(amount) * factor * 1_048_576) / 1e6;
    }
    return used;
  }
}
