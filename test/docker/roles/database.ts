import { docker } from "../support/engine.ts";
import type { ComposeProject } from "../support/project.ts";

/** The Compose services that run PostgreSQL. */
export const databaseNodes = ["db1", "db2"] as const;

/** A member in Patroni's `/cluster` response. */
interface PatroniMember {
  readonly name: string;
  readonly role: string;
  readonly state: string;
}

/** The role tags that a database node advertises. */
interface RoleTags {
  readonly role?: string;
  readonly role_epoch?: string;
}

/** A test client for the stack's database cluster. */
export class Database {
  readonly #project: ComposeProject;

  constructor(project: ComposeProject) {
    this.#project = project;
  }

  /** Returns the tags of all alive members by name, as seen by the balancer. */
  async tags(): Promise<ReadonlyMap<string, RoleTags>> {
    const text = await this.#project.exec("balancer", "gossipd members -status alive -format json");
    const { members } = JSON.parse(text) as {
      readonly members: readonly { readonly name: string; readonly tags: RoleTags }[];
    };
    return new Map(members.map(({ name, tags }) => [name, tags]));
  }

  /**
   * Returns the cluster state according to the Patroni on `node`, as lines like "db1 leader
   * running".
   */
  async cluster(node: string): Promise<string[]> {
    const text = await this.#project.exec(node, "curl -s --max-time 2 localhost:8008/cluster");
    const { members } = JSON.parse(text) as { readonly members: readonly PatroniMember[] };
    return members.map(({ name, role, state }) => `${name} ${role} ${state}`).sort();
  }

  /**
   * Connects from `node` to a balancer port. Returns the name of the server that responds and the
   * role that it reports.
   */
  async identifyBackend(port: number, node: string): Promise<string> {
    const sql = "SELECT pg_is_in_recovery(), inet_server_addr()";
    const url = `postgres://images:demo-images@balancer:${port}/images?connect_timeout=5`;
    const line = await this.#project.exec(node, `psql -XAtq -F ' ' '${url}' -c '${sql}'`);
    const [replica, address] = line.trim().split(" ");
    const names = await Promise.all(
      databaseNodes.map(async (name) => ((await this.address(name)) === address ? name : "")),
    );
    return `${names.join("")} ${replica === "t" ? "replica" : "primary"}`;
  }

  /** Returns the hashes of all images stored on `node`, by ID. */
  async images(node: string): Promise<ReadonlyMap<string, string>> {
    const sql = "SELECT id, encode(sha256(bytes), $$hex$$) FROM images";
    const text = await this.#project.exec(node, `psql -XAtq -F ' ' -d images -c '${sql}'`);
    const lines = text.split("\n").filter((line) => line !== "");
    return new Map(lines.map((line) => line.split(" ") as [string, string]));
  }

  async switchOver(from: string, to: string): Promise<void> {
    const command = `patronictl switchover --leader ${from} --candidate ${to} --force`;
    await this.#project.exec(from, command);
  }

  async address(node: string): Promise<string> {
    return await this.#project.address(await this.#project.container(node));
  }

  /** Runs a Docker lifecycle command on a service's container. */
  async control(control: "kill" | "start" | "stop" | "pause" | "unpause", service: string) {
    await docker(control, await this.#project.container(service));
  }
}
