import { formatAddress } from "../../base/cluster/address.ts";
import type { Member } from "../../base/cluster/member.ts";
import { getResponseCapacityBytes } from "../../base/cluster/response-size.ts";
import { weakMemoize } from "../../base/collections.ts";
import { type MemberDigestEntry, MemberListDigest } from "../../observe/view/view-digest.ts";
import {
  handleMemberListRequest,
  memberListQueryName,
  toMemberListDigestResponse,
} from "../../observe/view/view-query.ts";
import type { Serf } from "../../serf/serf.ts";
import { encodeText } from "../../wire/text.ts";
import type { IntrospectionServices } from "./introspection.ts";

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
