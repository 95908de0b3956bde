import { formatAddress } from "../../base/address.js";
import { weakMemoize } from "../../base/collections.js";
import type { Member } from "../../base/member.js";
import { ViewDigest, type ViewEntry } from "../../observe/view/view-digest.js";
import {
  handleViewRequest,
  toDigestResponse,
  viewQuery,
} from "../../observe/view/view-exchange.js";
import type { Serf } from "../../serf/serf.js";
import { encodeText } from "../../wire/text.js";
import type { Insight } from "./insight.js";

/**
 * Size of a query response excluding the node name and the payload: numeric fields and field names.
 */
const answerOverheadBytes = 80;

/**
 * Registers the topic and peer query that report this agent's view of the membership, so that views
 * can be compared across the cluster.
 */
export function answerViews(
  insight: Insight,
  serf: Pick<Serf, "local" | "members">,
  responseSizeLimit: number,
): void {
  const entryOf = weakMemoize(({ name, address, status, tags }: Member): ViewEntry => {
    return { name, address: formatAddress(address), status, tags };
  });
  const view = (): ViewDigest => new ViewDigest(serf.members().map(entryOf));
  insight.topics.on("view", () => toDigestResponse(view()));
  insight.peers.set(viewQuery, (payload) => {
    const room = responseSizeLimit - answerOverheadBytes - encodeText(serf.local.name).length;
    const answer = handleViewRequest(new TextDecoder().decode(payload), view(), room);
    return answer === undefined ? undefined : encodeText(answer);
  });
}
