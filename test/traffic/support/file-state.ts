import { readFileSync } from "node:fs";
import { type Haproxy, isInService, type RuntimeServer } from "./haproxy.ts";

/** A server line in the managed block, parsed independently of the code under test. */
interface FileServer {
  readonly name: string;
  readonly address: string;
  readonly weight: number;
  readonly disabled: boolean;
}

/**
 * The servers of pool `web` according to the config file and the runtime API, formatted for
 * comparison.
 */
export interface FileAndRuntime {
  readonly file: readonly string[];
  readonly runtime: readonly string[];
}

/**
 * Returns the on-disk state, which a cold start would serve, and the live state. Each line looks
 * like `s01 127.1.2.3:8080 weight 100` or `s01 not in service`.
 */
export async function readFileAndRuntime(haproxy: Haproxy): Promise<FileAndRuntime> {
  const servers = await haproxy.servers();
  return {
    file: parseManagedServers(readFileSync(haproxy.layout.config, "utf8")).map(
      ({ name, address, weight, disabled }) =>
        disabled ? `${name} not in service` : `${name} ${address} weight ${weight}`,
    ),
    runtime: servers.filter(({ pool }) => pool === "web").map(formatServer),
  };
}

function formatServer(server: RuntimeServer): string {
  const { ip, name, port, state, weight } = server;
  if (!isInService(server)) return `${name} not in service`;
  return `${name} ${ip}:${port} weight ${weight}${state === "ready" ? "" : ` (${state})`}`;
}

function parseManagedServers(text: string): FileServer[] {
  const [, lines = ""] = /# gossipd begin web\n([\s\S]*?)# gossipd end web/.exec(text) ?? [];
  return [...lines.matchAll(/^\s*server (\S+) (\S+)([^#\n]*)/gm)].map(
    ([, name = "", address = "", options = ""]) => ({
      name,
      address,
      // The `default-server` line of the test config sets weight 100.
      weight: Number(/\bweight (\d+)/.exec(options)?.[1] ?? 100),
      disabled: /\bdisabled\b/.test(options),
    }),
  );
}
