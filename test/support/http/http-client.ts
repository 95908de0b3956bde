import { expect } from "vitest";
import type { StartAgent } from "../agent/agent-fixture.ts";
import type { Agent, AgentOptions } from "../agent/agents.ts";
import { freshIp } from "../harness/loopback.ts";
import { eventually } from "../harness/waiting.ts";

export function httpUrl({ ip }: Agent): string {
  return `http://${ip}:7380`;
}

/** Starts an agent named `a` with the local profile that serves HTTP at {@link httpUrl}. */
export function startHttpAgent(
  start: StartAgent,
  args: readonly string[] = [],
  overrides: Partial<AgentOptions> = {},
): Promise<Agent> {
  const ip = freshIp();
  return start([`-http-addr=${ip}:7380`, "-profile=local", ...args], { ip, ...overrides });
}

interface StreamEvent {
  readonly name: string;
  readonly data: unknown;
}

/** Collects the server-sent events of one connection. */
export class EventReader {
  readonly #controller: AbortController;
  #text = "";

  constructor(response: Response, controller: AbortController) {
    this.#controller = controller;
    void this.#read(response.body as unknown as AsyncIterable<Uint8Array>);
  }

  get all(): StreamEvent[] {
    const matches = this.#text.matchAll(/^event: (\w+)\ndata: (.*)\n\n/gm);
    return [...matches].map(([, name = "", data = ""]) => ({ name, data: JSON.parse(data) }));
  }

  get names(): string[] {
    return this.all.map(({ name }) => name);
  }

  get lastId(): string {
    return [...this.#text.matchAll(/^id: (\S+)$/gm)].at(-1)?.[1] ?? "";
  }

  /** Waits for an event with the given name whose data matches `expected`. */
  async waitFor(name: string, expected: object): Promise<void> {
    const isMatch = (event: StreamEvent): boolean => {
      try {
        expect(event.data).toMatchObject(expected);
        return event.name === name;
      } catch {
        return false;
      }
    };
    await eventually(`${name} ${JSON.stringify(expected)}`, () => this.all.some(isMatch), {
      interval: 20,
      last: () => this.#text.slice(-2_000),
    });
  }

  close(): void {
    this.#controller.abort();
  }

  async #read(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    try {
      for await (const chunk of chunks) this.#text += Buffer.from(chunk).toString();
    } catch {
      // Either side closed the connection.
    }
  }
}

/** Opens the agent's event stream, optionally resuming after `lastId`. */
export async function openEventStream(agent: Agent, lastId?: string): Promise<EventReader> {
  const controller = new AbortController();
  const headers: Record<string, string> = lastId === undefined ? {} : { "last-event-id": lastId };
  const response = await fetch(`${httpUrl(agent)}/v1/events`, {
    headers,
    signal: controller.signal,
  });
  return new EventReader(response, controller);
}
