import { formatIp } from "../base/address.js";
import type { Bytes } from "../base/units.js";
import type { LbMember } from "./model.js";

const statuses = ["alive", "leaving", "left", "failed"] as const;

/** What the RPC tells of a member, as far as a load balancer needs it. */
interface ReportedMember extends Pick<LbMember, "name" | "tags"> {
  readonly addr: Bytes;
  readonly port: number;
  readonly status: string;
}

/** A member as the load balancer's part sees it. Over RPC nothing is known of suspicions. */
export function lbMember({ name, addr, port, tags, status }: ReportedMember): LbMember {
  const ip = formatIp(addr);
  const known = statuses.find((one) => one === status) ?? "none";
  return { name, ip, gossipPort: port, tags, status: known, suspected: false };
}
