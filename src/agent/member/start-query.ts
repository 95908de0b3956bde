import type { StructuredLogger } from "../../base/log.ts";
import type { RpcQueryRecord, Unsubscribe } from "../../rpc/api.ts";
import type { QueryParams } from "../../serf/queries/query-manager.ts";
import type { Serf } from "../../serf/serf.ts";
import type { SerfDriver } from "../net/sockets/driver.ts";

interface StartQueryDeps {
  readonly log: StructuredLogger;
  readonly serf: Pick<Serf, "query">;
  readonly driver: Pick<SerfDriver, "dispatch">;
}

/** Sends a query from the local member, and passes its results to `sink` as RPC records. */
export function startQuery(
  { driver, log, serf }: StartQueryDeps,
  request: QueryParams,
  sink: (record: RpcQueryRecord) => void,
): Unsubscribe {
  const { name, payload } = request;
  log.debug({}, `Requesting query send: ${name}`);
  const params = { ...request, payload: payload?.length === 0 ? undefined : payload };
  const running = driver.dispatch((at) =>
    serf.query(at, params, {
      handleAck: (_, from) => sink({ kind: "ack", from }),
      handleResponse: (_, from, response) => sink({ kind: "response", from, payload: response }),
      handleDone: () => sink({ kind: "done" }),
    }),
  );
  return () => driver.dispatch((at) => running.end(at));
}
