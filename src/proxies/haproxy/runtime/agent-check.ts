// With HAProxy's `agent-check`, a service sets its own server's state, weight and connection limit.
// HAProxy does not record whether the agent or a command made a change, so only one of them
// controls a server at a time. A server in rotation has its agent check enabled, and the agent
// determines its state. A server out of rotation has its agent check disabled, so that the agent
// cannot bring it back.

import { getOptionValue } from "../config/server-options.ts";
import type { HaproxyObservation, HaproxyServer } from "./live-server.ts";

/** Reports the servers that are under the control of their agent as ready. */
export class AgentCheckTracker {
  #process = "";
  /**
   * The `disabled` servers of the current process whose state has changed since they were loaded.
   * At most one entry per line of the config.
   */
  readonly #changed = new Set<string>();

  apply({ process, servers }: HaproxyObservation): readonly HaproxyServer[] {
    if (process !== this.#process) this.#changed.clear();
    this.#process = process;
    return servers.map((server) => this.#apply(server));
  }

  #apply(server: HaproxyServer): HaproxyServer {
    const { agent, state, up } = server;
    if (agent === undefined) return server;
    if (agent.wasLoadedDisabled) {
      // A `disabled` line starts in maintenance with its agent check enabled, which looks the same
      // as maintenance that the agent has requested.
      const key = `${server.pool}/${server.name}`;
      if (agent.isEnabled && state === "maint" && !this.#changed.has(key)) return server;
      this.#changed.add(key);
    }
    if (!agent.isEnabled) return server;
    return {
      ...server,
      state: "ready",
      up: up && state === "ready",
      weight: agent.initialWeight,
      agent: { ...agent, isInControl: true },
    };
  }
}

/**
 * Returns the commands that hand the server `name` over to its agent. They also undo what the agent
 * of the slot's previous owner has set. `options` are the server's options in the config file.
 */
export function buildAgentHandoverCommands(name: string, options: string): readonly string[] {
  const maxconn = getOptionValue(options, "maxconn") ?? "0";
  return [
    `set maxconn server ${name} ${maxconn}`,
    `enable agent ${name}`,
    `set server ${name} agent up`,
  ];
}
