import { undrainedDescription } from "../../base/cluster/departure.ts";
import { formatTruncatedList } from "../../base/text/format-text.ts";
import { type FindingDetails, quotePositionalArgument } from "../finding.ts";

/** Returns the cause and remedy for members that left without draining. */
export function createUndrainedDetails(names: readonly string[]): FindingDetails {
  const list = formatTruncatedList(names, 5);
  const [first = ""] = names;
  return {
    cause: `${list} ${undrainedDescription}`,
    remedy: [
      `read the log of ${list}, for example with docker logs or journalctl, then restart the application`,
      (gossipd) =>
        `or forget each member that is retired, as in: ${gossipd("force-leave")} -prune ${quotePositionalArgument(first)}`,
    ],
  };
}
