import type { RemoteQuery } from "../../../src/rpc/client.ts";
import { pause, pollUntil } from "../../../test/support/harness/waiting.ts";
import type { ClusterScenario } from "../scenario.ts";

const queries = 6;
const timeoutMillis = 4_000;

/** Pause between queries, so that they do not overlap. */
const pauseMillis = 400;

/** Measures the time until every agent has acked a query. */
export const queryScenario: ClusterScenario = {
  name: "query",
  timeout: 90_000,
  async run({ agents }, record) {
    for (let number = 0; number < queries; number += 1) {
      const sender = agents[(number * 7 + 1) % agents.length] ?? agents[0];
      if (sender === undefined) break;
      const acks = new Set<string>();
      let last = 0;
      const params = {
        name: `bench-${number}`,
        payload: new Uint8Array(0),
        filterNodes: [],
        filterTags: new Map<string, string>(),
        requestAck: true,
        relayFactor: 0,
        timeout: timeoutMillis,
      };
      const startedAt = performance.now();
      const running: RemoteQuery = await sender.client.query(params, (reply) => {
        if (reply.kind !== "ack" || acks.has(reply.from)) return;
        acks.add(reply.from);
        last = performance.now();
      });
      if (await pollUntil(() => acks.size >= agents.length, timeoutMillis, 10)) {
        record([{ metric: "queryLast", value: last - startedAt }]);
      }
      const missing = 100 * (1 - acks.size / agents.length);
      record([{ metric: "queryMissed", value: missing }]);
      await running.stop();
      await pause(pauseMillis);
    }
  },
};
