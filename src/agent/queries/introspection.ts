import type { BuiltinQueryName } from "../../base/cluster/remote-control.ts";
import { getResponseCapacityBytes } from "../../base/cluster/response-size.ts";
import { OperatorError } from "../../base/errors.ts";
import { type Fields, parseFields } from "../../base/json/json-schema.ts";
import type { Bytes } from "../../base/units.ts";
import { EventHistory, filterHistoryByNode } from "../../observe/event-history.ts";
import {
  type IntrospectionMethodName,
  type IntrospectionMethods,
  introspectionParameters,
} from "../../observe/introspection-methods.ts";
import { createUnsupportedMethodError } from "../../rpc/errors.ts";
import { encodeText } from "../../wire/text.ts";

/**
 * The agent's event history and the request handlers that expose its state to the CLI, HTTP clients
 * and other agents.
 */
export interface IntrospectionServices {
  readonly history: EventHistory;
  readonly methods: IntrospectionRouter;
  /**
   * Handlers for built-in queries, by query name. All names start with `gossipd-`. A Serf agent
   * passes such queries to its event handlers.
   */
  readonly peerQueries: Map<BuiltinQueryName, PeerQueryHandler>;
}

/**
 * Handles a query from another agent and returns the response, or undefined to send none. The
 * payload is untrusted.
 */
export type PeerQueryHandler = (
  payload: Bytes,
  from: string,
) => Bytes | undefined | Promise<Bytes | undefined>;

type MethodHandler<Name extends IntrospectionMethodName> = (
  params: IntrospectionMethods[Name]["ask"],
) => IntrospectionMethods[Name]["answer"] | Promise<IntrospectionMethods[Name]["answer"]>;

/**
 * Routes introspection requests from the CLI and HTTP clients to the handler registered for the
 * requested method.
 */
export class IntrospectionRouter {
  readonly #handlers = new Map<string, (params: object) => unknown>();

  /** Registers the handler for a topic. It is called only with valid parameters. */
  on<Name extends IntrospectionMethodName>(topic: Name, handler: MethodHandler<Name>): void {
    const declared: Partial<Record<IntrospectionMethodName, Fields>> = introspectionParameters;
    const reject = (key: string, expected: string) =>
      new OperatorError(`"${key}" must be ${expected}`);
    this.#handlers.set(topic, (params) =>
      handler(
        parseFields(declared[topic] ?? {}, params, reject) as IntrospectionMethods[Name]["ask"],
      ),
    );
  }

  /**
   * Dispatches a request. Rejects with {@link OperatorError} if the topic is unknown or the
   * parameters are invalid.
   */
  async dispatch(topic: string, params: object): Promise<unknown> {
    const handler = this.#handlers.get(topic);
    if (handler === undefined) throw createUnsupportedMethodError(topic);
    return await handler(params);
  }
}

export function createIntrospectionServices(): IntrospectionServices {
  const history = new EventHistory(() => Date.now());
  const methods = new IntrospectionRouter();
  methods.on("chronicle", ({ node, within = Number.POSITIVE_INFINITY }) => {
    const entries = history.since(Date.now() - within);
    return { entries: node === undefined ? entries : filterHistoryByNode(entries, node) };
  });
  return { history, methods, peerQueries: new Map() };
}

/** The properties of the responding agent that determine how large a query response can be. */
export interface QueryResponseSizeParams {
  /** The local member's name. */
  readonly self: string;
  /** Maximum size of an encoded response in bytes (`query_response_size_limit`). */
  readonly responseLimit: number;
}

/** Allowance for the envelope of a relayed response, without the requester's name. */
const relayEnvelopeBytes = 109;

/** Returns the maximum payload size of a response to `requester`. */
export function getMaxResponsePayloadBytes(
  requester: string,
  { responseLimit, self }: QueryResponseSizeParams,
): number {
  return (
    getResponseCapacityBytes(self, responseLimit) -
    relayEnvelopeBytes -
    encodeText(requester).length
  );
}
