import type { HttpContext } from "./exchange.js";
import type { ParameterTable } from "./inputs.js";
import { ref, response, type Schema } from "./schema.js";

/** One thing that clients can ask for: the server answers by it, and openapi.ts documents it. */
export interface Route<Given = Record<string, unknown>> {
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly operationId: string;
  readonly summary: string;
  /** With a table, the route refuses all other parameters; without, it ignores them. */
  readonly parameters?: ParameterTable<Given>;
  /** What the headers that it reads mean, by name. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly takes?: Schema;
  readonly gives: Schema;
  /** Its responses by status, beyond those that follow from the fields above. */
  readonly alsoGives?: Readonly<Record<number, Schema>>;
  /** Throws Refusal or OperatorError. */
  answer(c: HttpContext, given: Partial<Given>): Response | Promise<Response>;
}

type Rest<Given> = Omit<Route<Given>, "method" | "path" | "operationId">;

export function get<Given = Record<never, never>>(
  path: string,
  operationId: string,
  rest: Rest<Given>,
): Route<Given> {
  return { method: "GET", path, operationId, ...rest };
}

export function post(path: string, operationId: string, rest: Rest<Record<never, never>>): Route {
  return { method: "POST", path, operationId, ...rest };
}

/** The server answers these however much clients have not taken: they are small, and machines watch them. */
export const alwaysAnswered = ["/healthz", "/readyz"];

export const missing = { 404: response("There is no such thing.", ref("Error")) };
