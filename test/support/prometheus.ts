import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ManagedProcess } from "../../src/kit/program.js";

export interface PrometheusOptions {
  /** `ip:port` to listen on. */
  readonly address: string;
  /** `ip:port` of each agent to scrape. */
  readonly targets: readonly string[];
  /** Contents of the rules file. */
  readonly rules: string;
}

/** One sample returned by an instant query. */
export interface Result {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: number;
}

/** A Prometheus process with 500 ms scrape and evaluation intervals. */
export class Prometheus {
  readonly #address: string;
  readonly #child: ManagedProcess;
  readonly #folder: string;

  private constructor(address: string, child: ManagedProcess, folder: string) {
    this.#address = address;
    this.#child = child;
    this.#folder = folder;
  }

  /** Starts Prometheus and resolves when it is ready. */
  static async start({ address, rules, targets }: PrometheusOptions): Promise<Prometheus> {
    const folder = mkdtempSync(join(tmpdir(), "gossipd-prometheus-"));
    writeFileSync(join(folder, "rules.yml"), rules);
    const config = {
      global: { scrape_interval: "500ms", scrape_timeout: "500ms", evaluation_interval: "500ms" },
      rule_files: ["rules.yml"],
      scrape_configs: [{ job_name: "gossipd", static_configs: [{ targets }] }],
    };
    // JSON is valid YAML.
    writeFileSync(join(folder, "prometheus.yml"), JSON.stringify(config));
    const child = new ManagedProcess("Prometheus", [
      "prometheus",
      `--config.file=${folder}/prometheus.yml`,
      `--storage.tsdb.path=${folder}/data`,
      `--web.listen-address=${address}`,
      "--log.level=error",
    ]);
    const prometheus = new Prometheus(address, child, folder);
    await child.waitFor("is ready", async () => {
      const answer = await fetch(`http://${address}/-/ready`).catch(() => undefined);
      return answer?.ok === true;
    });
    return prometheus;
  }

  /** Runs an instant query. Throws Prometheus's error message if the query is rejected. */
  async query(expression: string): Promise<readonly Result[]> {
    const url = new URL(`http://${this.#address}/api/v1/query`);
    url.searchParams.set("query", expression);
    const answer = (await (await fetch(url)).json()) as {
      readonly error?: string;
      readonly data?: {
        readonly result: readonly {
          readonly metric: Readonly<Record<string, string>>;
          readonly value: readonly [number, string];
        }[];
      };
    };
    if (answer.data === undefined) throw new Error(`${expression}: ${answer.error}`);
    return answer.data.result.map(({ metric, value }) => ({ metric, value: Number(value[1]) }));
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
  async end(): Promise<void> {
    await this.#child.kill();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
