import { formatAddress } from "../../base/address.js";
import { weakMemoize } from "../../base/collections.js";
import type { Member } from "../../base/member.js";
import { type MemberViewEntry, ViewDigest } from "../../observe/view/view-digest.js";
import {
  handleViewRequest,
  toViewDigestResponse,
  viewQueryName,
} from "../../observe/view/view-query.js";
import type { Serf } from "../../serf/serf.js";
import { encodeText } from "../../wire/text.js";
import type { Introspection } from "./introspection.js";

/**
 * Size of a query response excluding the node name and the payload: numeric fields and field names.
 */
const responseOverheadBytes = 80;

/**
 * Registers the introspection method and the peer query that report this agent's membership view,
 * so that member lists can be compared across the cluster.
 */
export function registerViewQueries(
  introspection: Introspection,
  serf: Pick<Serf, "local" | "members">,
  responseSizeLimit: number,
): void {
  const toViewEntry = weakMemoize(({ name, address, status, tags }: Member): MemberViewEntry => {
    return { name, address: formatAddress(address), status, tags };
  });
  const view = (): ViewDigest => new ViewDigest(serf.members().map(toViewEntry));
  introspection.topics.on("view", () => toViewDigestResponse(view()));
  introspection.peerQueries.set(viewQueryName, (payload) => {
    const maxBytes = responseSizeLimit - responseOverheadBytes - encodeText(serf.local.name).length;
    const response = handleViewRequest(new TextDecoder().decode(payload), view(), maxBytes);
    return response === undefined ? undefined : encodeText(response);
  });
}
