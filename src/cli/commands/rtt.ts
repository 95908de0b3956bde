import { estimateRttNanos } from "../../base/cluster/coordinate-distance.ts";
import { OperatorError, withErrorPrefixAsync } from "../../base/errors.ts";
import { nanosPerMilli } from "../../base/units.ts";
import type { RpcCoordinate } from "../../rpc/api.ts";
import type { RpcClient } from "../../rpc/client.ts";
import { UsageError } from "../argv.ts";
import type { CliCommand } from "../command.ts";
import { quoteGoString } from "../go-syntax.ts";
import { rpcFlags, withAgentConnection } from "../rpc-options.ts";
import { fetchNodeName } from "../rpc-requests.ts";

export const rttCommand: CliCommand = {
  name: "rtt",
  usage: "[options] NAME1 [NAME2]",
  description:
    "Estimates the round-trip time between two members from their network coordinates, without contacting them. NAME2 defaults to the local member.",
  examples: { "Estimate the round-trip time between web1 and db1": "rtt web1 db1" },
  options: rpcFlags,
  positionals: "member",
  run: async (args, terminal) =>
    await withAgentConnection(args, terminal, async (agent) => {
      const [firstNode, second, ...extra] = args.positionals;
      if (firstNode === undefined || extra.length > 0) {
        throw new UsageError("One or two node names must be specified");
      }
      const secondNode = second ?? (await fetchNodeName(agent));
      const from = await fetchCoordinate(agent, firstNode);
      const to = await fetchCoordinate(agent, secondNode);
      if (from.vec.length !== to.vec.length) {
        throw new OperatorError(
          `Error getting coordinates: incompatible dimensions (${from.vec.length} and ${to.vec.length})`,
        );
      }
      const rtt = (estimateRttNanos(from, to) / nanosPerMilli).toFixed(3);
      terminal.out(`Estimated ${firstNode} <-> ${secondNode} rtt: ${rtt} ms\n`);
      return 0;
    }),
};

async function fetchCoordinate(agent: RpcClient, node: string): Promise<RpcCoordinate> {
  const coordinate = await withErrorPrefixAsync("Error getting coordinates", () =>
    agent.coordinate(node),
  );
  if (coordinate !== undefined) return coordinate;
  throw new OperatorError(`Could not find a coordinate for node ${quoteGoString(node)}`);
}
