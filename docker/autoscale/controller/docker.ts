import { request } from "node:http";
import { OperatorError } from "gossipd";

/** An entry in the Docker engine's container list. */
export interface Container {
  readonly id: string;
  /** The container's hostname, which is also its member name. */
  readonly name: string;
  /** The engine's state: created, running, paused, restarting, removing, exited or dead. */
  readonly state: string;
  /** The engine's human-readable status, such as "Exited (137) 3 seconds ago". */
  readonly status: string;
  /** IP address in the pool's network. */
  readonly address: string | undefined;
  /** In epoch ms. */
  readonly createdAt: number;
}

/** The parameters for creating a container. */
export interface ContainerSpec {
  readonly containerName: string;
  readonly hostname: string;
  readonly image: string;
  readonly environment: readonly string[];
  readonly network: string;
  /** Memory limit in bytes, or 0 for no limit. */
  readonly memory: number;
  readonly labels: Readonly<Record<string, string>>;
}

/** The Compose project and network that the controller runs in. */
export interface ComposeContext {
  /**
   * Pool containers are labelled with this project, so that `docker compose` commands include them.
   */
  readonly project: string;
  readonly network: string;
}

/** The label that holds {@link Container.name}. */
const nameLabel = "gossipd.autoscale.name";
/** In characters. */
const maxResponseLength = 8_000_000;

interface EngineResponse {
  readonly status: number;
  readonly text: string;
  /** The engine's API version, from the `Api-Version` header. */
  readonly version: string | undefined;
}

/**
 * A minimal Docker Engine API client for Docker 20.10 and later. Requests use the engine's own API
 * version, because an engine rejects versions that are too old or too new for it.
 */
export class DockerClient {
  readonly #socket: string;
  /**
   * The negotiated API version. Undefined before the first request and after a 400, which may mean
   * that the engine was replaced.
   */
  #version: string | undefined;

  constructor(socket: string) {
    this.#socket = socket;
  }

  /** Inspects the controller's own container to find its project and network. */
  async inspectSelf(hostname: string): Promise<ComposeContext> {
    const self = (await this.#call("GET", `/containers/${encodeURIComponent(hostname)}/json`)) as {
      Config: { Labels: Record<string, string> };
      NetworkSettings: { Networks: Record<string, unknown> };
    };
    const [network] = Object.keys(self.NetworkSettings.Networks);
    if (network === undefined)
      throw new OperatorError("the controller's container is not attached to a network");
    return { project: self.Config.Labels["com.docker.compose.project"] ?? "autoscale", network };
  }

  /** Lists all containers that have `labels`, including stopped ones, sorted by name. */
  async list(labels: Readonly<Record<string, string>>): Promise<Container[]> {
    const label = Object.entries(labels).map(([name, value]) => `${name}=${value}`);
    const filters = encodeURIComponent(JSON.stringify({ label }));
    const all = (await this.#call("GET", `/containers/json?all=1&filters=${filters}`)) as {
      Id: string;
      State: string;
      Status: string;
      Created: number;
      Labels: Record<string, string>;
      NetworkSettings: { Networks: Record<string, { IPAddress: string }> };
    }[];
    const containers = all.map(({ Id, State, Status, Created, Labels, NetworkSettings }) => ({
      id: Id,
      name: Labels[nameLabel] ?? Id.slice(0, 12),
      state: State,
      status: Status,
      address: Object.values(NetworkSettings.Networks)[0]?.IPAddress || undefined,
      createdAt: Created * 1_000,
    }));
    return containers.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  }

  /** Creates and starts a container. Removes it again if it fails to start. */
  async run(spec: ContainerSpec): Promise<void> {
    const name = encodeURIComponent(spec.containerName);
    const created = (await this.#call("POST", `/containers/create?name=${name}`, {
      Image: spec.image,
      Hostname: spec.hostname,
      Env: spec.environment,
      Labels: { ...spec.labels, [nameLabel]: spec.hostname },
      HostConfig: {
        NetworkMode: spec.network,
        Memory: spec.memory,
        CapDrop: ["ALL"],
        SecurityOpt: ["no-new-privileges"],
        // The controller replaces containers that exit. A restart policy would race with it.
        RestartPolicy: { Name: "no" },
      },
    })) as { Id: string };
    try {
      await this.#call("POST", `/containers/${created.Id}/start`);
    } catch (error) {
      await this.remove(created.Id);
      throw error;
    }
  }

  /** Sends SIGTERM, then SIGKILL after `timeout` ms. Resolves when the container has exited. */
  async stop(id: string, timeout: number): Promise<void> {
    const seconds = Math.ceil(timeout / 1_000);
    await this.#call("POST", `/containers/${id}/stop?t=${seconds}`, undefined, timeout + 10_000);
  }

  /** Force-removes the container and its volumes. */
  async remove(id: string): Promise<void> {
    await this.#call("DELETE", `/containers/${id}?force=1&v=1`);
  }

  /** Returns the container's total CPU time in ms. */
  async cpuTime(id: string): Promise<number> {
    const stats = (await this.#call(
      "GET",
      `/containers/${id}/stats?stream=false&one-shot=true`,
    )) as {
      cpu_stats: { cpu_usage: { total_usage: number } };
    };
    return stats.cpu_stats.cpu_usage.total_usage / 1e6;
  }

  /**
   * Calls the API and rejects with a one-line {@link OperatorError} on failure. A 404 from
   * starting, stopping or removing a container is not an error.
   */
  async #call(method: string, path: string, body?: unknown, timeout = 20_000): Promise<unknown> {
    const description = `Docker engine at ${this.#socket}: ${method} ${path.replace(/\?.*/s, "")}`;
    const { status, text } = await this.#sendVersioned(method, path, body, timeout).catch(
      (error: unknown) => {
        throw new OperatorError(`${description}: ${(error as Error).message}`);
      },
    );
    if (status === 400) this.#version = undefined;
    const value = tryParseJson(text);
    const isAlreadyGone =
      status === 404 && method !== "GET" && !path.startsWith("/containers/create");
    if (status < 400 || isAlreadyGone) return value;
    const message = (value as { message?: unknown } | undefined)?.message;
    throw new OperatorError(`${description}: ${String(message ?? status)}`);
  }

  async #sendVersioned(
    method: string,
    path: string,
    body: unknown,
    timeout: number,
  ): Promise<EngineResponse> {
    this.#version ??= (await this.#send("GET", "/_ping", undefined, timeout)).version;
    return await this.#send(method, `/v${this.#version ?? "1.41"}${path}`, body, timeout);
  }

  #send(method: string, path: string, body: unknown, timeout: number): Promise<EngineResponse> {
    return new Promise((resolve, reject) => {
      const clientRequest = request({
        socketPath: this.#socket,
        method,
        path,
        headers: { host: "docker", "content-type": "application/json" },
        signal: AbortSignal.timeout(timeout),
      });
      clientRequest.once("error", reject);
      clientRequest.once("response", (response) => {
        let text = "";
        response.setEncoding("utf8");
        response.on("data", (chunk: string) => {
          text += chunk;
          if (text.length > maxResponseLength)
            response.destroy(new Error("response body is too large"));
        });
        response.once("error", reject);
        const { headers, statusCode: status = 500 } = response;
        const version = headers["api-version"]?.toString();
        response.once("end", () => resolve({ status, text, version }));
      });
      clientRequest.end(body === undefined ? undefined : JSON.stringify(body));
    });
  }
}

function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
