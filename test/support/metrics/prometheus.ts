import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { ManagedProcess } from "../harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../harness/temp-dir.ts";

export interface PrometheusOptions {
  /** `ip:port` to listen on. */
  readonly address: string;
  /** `ip:port` of each agent to scrape. */
  readonly targets: readonly string[];
  /** Contents of the rules file. */
  readonly rules: string;
}

/** One sample returned by an instant query. */
export interface InstantSample {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: number;
}

/** A Prometheus process with 500 ms scrape and evaluation intervals. */
export class Prometheus {
  readonly #address: string;
  readonly #child: ManagedProcess;
  readonly #directory: string;

  private constructor(address: string, child: ManagedProcess, directory: string) {
    this.#address = address;
    this.#child = child;
    this.#directory = directory;
  }

  /** Starts Prometheus and resolves when it is ready. */
  static async start({ address, rules, targets }: PrometheusOptions): Promise<Prometheus> {
    const directory = createTempDir("prometheus");
    writeFileSync(join(directory, "rules.yml"), rules);
    const config = {
      global: { scrape_interval: "500ms", scrape_timeout: "500ms", evaluation_interval: "500ms" },
      rule_files: ["rules.yml"],
      scrape_configs: [{ job_name: "gossipd", static_configs: [{ targets }] }],
    };
    // JSON is valid YAML.
    writeFileSync(join(directory, "prometheus.yml"), JSON.stringify(config));
    const child = new ManagedProcess("Prometheus", [
      "prometheus",
      `--config.file=${directory}/prometheus.yml`,
      `--storage.tsdb.path=${directory}/data`,
      `--web.listen-address=${address}`,
      "--log.level=error",
    ]);
    const prometheus = new Prometheus(address, child, directory);
    await child.waitFor("is ready", async () => {
      const response = await fetch(`http://${address}/-/ready`).catch(() => undefined);
      return response?.ok === true;
    });
    return prometheus;
  }

  /** Runs an instant query. Throws Prometheus's error message if the query is rejected. */
  async query(expression: string): Promise<readonly InstantSample[]> {
    const url = new URL(`http://${this.#address}/api/v1/query`);
    url.searchParams.set("query", expression);
    const response = (await (await fetch(url)).json()) as {
      readonly error?: string;
      readonly data?: {
        readonly result: readonly {
          readonly metric: Readonly<Record<string, string>>;
          readonly value: readonly [number, string];
        }[];
      };
    };
    if (response.data === undefined) throw new Error(`${expression}: ${response.error}`);
    return response.data.result.map(({ metric, value }) => ({ metric, value: Number(value[1]) }));
  }

  /**
   * Returns the names of the firing alerts. Per-agent alerts are followed by the instance address.
   */
  async firing(): Promise<readonly string[]> {
    const results = await this.query('ALERTS{alertstate="firing"}');
    return results
      .map(({ metric: { alertname, instance } }) => [alertname, instance].filter(Boolean).join(" "))
      .sort();
  }

  /** Stops Prometheus and deletes its data directory. */
  async stop(): Promise<void> {
    await this.#child.kill();
    removeTempDir(this.#directory);
  }
}
