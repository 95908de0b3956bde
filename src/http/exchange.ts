import type { IncomingMessage, ServerResponse } from "node:http";
import type { Context } from "hono";
import type { HttpConnection } from "./connection.js";
import { Refusal } from "./refusal.js";

/** What stands behind a request in Hono's own form. */
interface Exchange {
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
  readonly connection: HttpConnection;
}

export type HttpEnv = { readonly Bindings: Exchange };

export type HttpContext = Context<HttpEnv>;

/** One thing that clients can ask for. */
export interface HttpEndpoint {
  readonly method: "GET" | "POST";
  readonly path: string;
  /** Throws {@link Refusal} or OperatorError. */
  readonly answer: (c: HttpContext) => Response | Promise<Response>;
}

/** Answers that are larger are not begun while clients owe us the taking of too many. */
const smallBytes = 4_096;

/** Refuses what is not the place of a small answer while clients leave too much untaken. */
export function refuseWhileUnsent({ env: { connection } }: HttpContext, limit: number): void {
  if (connection.unsentBytes <= limit) return;
  throw new Refusal(503, "clients have not taken what was sent to them", "Try again in a while.");
}

/** An answer of JSON. */
export function json(c: HttpContext, value: unknown, status: 200 | 503 = 200): Response {
  return textual(c, JSON.stringify(value), "application/json", status);
}

export function textual(
  c: HttpContext,
  text: string,
  contentType: string,
  status: 200 | 503 = 200,
): Response {
  const { connection, outgoing } = c.env;
  const bytes = Buffer.byteLength(text);
  // A connection that is closed already would never settle what it owes.
  if (bytes > smallBytes && !c.env.incoming.socket.destroyed) {
    connection.owe(bytes);
    outgoing.once("close", () => connection.settle(bytes));
  }
  return c.body(text, status, { "content-type": contentType, "content-length": String(bytes) });
}

/** What stands behind the question mark of a request. */
export class Parameters {
  readonly #given: Readonly<Record<string, readonly string[]>>;

  /** Takes no others than those, and only `repeated` more than once. Throws {@link Refusal}. */
  constructor(c: HttpContext, known: readonly string[], repeated = "") {
    this.#given = c.req.queries();
    for (const [key, values] of Object.entries(this.#given)) {
      if (!known.includes(key)) {
        const hint = known.length === 0 ? "There are none here." : `Known: ${known.join(", ")}.`;
        throw new Refusal(400, "a parameter is not known", hint);
      }
      if (values.length > 1 && key !== repeated) {
        throw new Refusal(400, `${key} is given more than once`);
      }
    }
  }

  text(key: string): string | undefined {
    return this.all(key)[0];
  }

  all(key: string): readonly string[] {
    return Object.hasOwn(this.#given, key) ? (this.#given[key] ?? []) : [];
  }

  integer(key: string, most = Number.MAX_SAFE_INTEGER): number | undefined {
    const text = this.text(key);
    if (text === undefined) return undefined;
    if (/^\d{1,16}$/.test(text) && Number(text) <= most) return Number(text);
    throw new Refusal(400, `${key} has to be a whole number from 0 to ${most}`);
  }

  /** Those of the form `KEY=VALUE`. */
  pairs(key: string): Readonly<Record<string, string>> {
    return Object.fromEntries(
      this.all(key).map((text) => {
        const split = text.indexOf("=");
        if (split < 1) throw new Refusal(400, `${key} has to be KEY=VALUE`);
        return [text.slice(0, split), text.slice(split + 1)];
      }),
    );
  }
}
