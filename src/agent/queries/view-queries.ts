import { formatAddress } from "../../base/cluster/address.js";
import type { Member } from "../../base/cluster/member.js";
import { getResponseCapacityBytes } from "../../base/cluster/response-size.js";
import { weakMemoize } from "../../base/collections.js";
import { type MemberDigestEntry, MemberListDigest } from "../../observe/view/view-digest.js";
import {
  handleMemberListRequest,
  memberListQueryName,
  toMemberListDigestResponse,
} from "../../observe/view/view-query.js";
import type { Serf } from "../../serf/serf.js";
import { encodeText } from "../../wire/text.js";
import type { IntrospectionServices } from "./introspection.js";

/**
 * Registers the introspection method and the peer query that report this agent's membership view,
 * so that member lists can be compared across the cluster.
 */
export function registerMembershipViewQueries(
  introspection: IntrospectionServices,
  serf: Pick<Serf, "local" | "members">,
  responseSizeLimit: number,
): void {
  const toViewEntry = weakMemoize(({ name, address, status, tags }: Member): MemberDigestEntry => {
    return { name, address: formatAddress(address), status, tags };
  });
  const view = (): MemberListDigest => new MemberListDigest(serf.members().map(toViewEntry));
  introspection.methods.on("view", () => toMemberListDigestResponse(view()));
  introspection.peerQueries.set(memberListQueryName, (payload) => {
    const maxBytes = getResponseCapacityBytes(serf.local.name, responseSizeLimit);
    const response = handleMemberListRequest(new TextDecoder().decode(payload), view(), maxBytes);
    return response === undefined ? undefined : encodeText(response);
  });
}
