import { asOperatorErrorOrRethrow } from "../../base/errors.ts";
import { pluralize } from "../../base/text/format-text.ts";
import type { MemberListDifference } from "../../observe/view/view-query.ts";
import type { ParsedArgs, Terminal } from "../command.ts";
import { printErrorAdvice } from "../error-advice.ts";
import {
  escapeControlCharacters,
  escapeControlsAndWhitespace,
  formatColumns,
  formatGoJson,
} from "../output.ts";
import { withAgentConnection } from "../rpc-options.ts";
import {
  compareClusterMemberLists,
  type DivergentMemberList,
  type MemberListComparison,
} from "./agreement.ts";

/** Maximum number of differences to print per view. The JSON output includes all of them. */
const maxShownDifferences = 20;

/**
 * Implements `members -agree`. Resolves with exit code 0 if all member lists match, 1 if they
 * differ, and 2 if the agent is unreachable or none of the other members responded.
 */
export async function printMemberListComparison(
  format: "text" | "json",
  args: ParsedArgs,
  terminal: Terminal,
): Promise<number> {
  try {
    const agreement = await withAgentConnection(args, terminal, compareClusterMemberLists);
    terminal.out(format === "json" ? `${formatGoJson(agreement)}\n` : formatAgreement(agreement));
    const isAlone = agreement.same.length === 1 && agreement.others.length === 0;
    if (isAlone && agreement.silent.length > 0) return 2;
    return agreement.agree ? 0 : 1;
  } catch (error) {
    terminal.out(`${asOperatorErrorOrRethrow(error).message}\n`);
    printErrorAdvice(terminal, error);
    return 2;
  }
}

/** Lists the members that agree, those that differ and how, and those that did not respond. */
function formatAgreement(agreement: MemberListComparison): string {
  const {
    agree,
    digest,
    members,
    node,
    others: divergentViews,
    same: agreeingMembers,
    silent: unresponsive,
  } = agreement;
  const responded =
    agreeingMembers.length + divergentViews.reduce((sum, { nodes }) => sum + nodes.length, 0);
  const summary = `${escapeControlsAndWhitespace(node)} knows ${pluralize(members, "member")}, view ${digest}`;
  const verdict = agree ? "views agree" : "views differ";
  const isLargestGroup = divergentViews.every(
    ({ nodes }) => nodes.length <= agreeingMembers.length,
  );
  const minorityNote =
    agree || isLargestGroup ? "" : ` (${escapeControlsAndWhitespace(node)} is in the minority)`;
  return [
    `${summary}\n${responded} of ${responded + unresponsive.length} responded; ${verdict}${minorityNote}\n`,
    `same view:  ${formatNames(agreeingMembers)}\n`,
    ...divergentViews.map(formatDivergentView),
    unresponsive.length === 0
      ? ""
      : `no reply:   ${formatNames(unresponsive)} (Serf agents do not support this query)\n`,
  ].join("");
}

function formatDivergentView({ nodes, differences, partial }: DivergentMemberList): string {
  const names = formatNames(nodes);
  if (differences === undefined) return `differs:    ${names} (details unavailable)\n`;
  if (differences.length === 0 && !partial)
    return `changing:   ${names} (converged during the comparison)\n`;
  const isHarmless =
    !partial && differences.every(({ remembered: isTombstoneOnly }) => isTombstoneOnly);
  const heading = isHarmless
    ? `harmless:   ${names} (only failed or left members differ)`
    : `differs:    ${names}`;
  const rows = differences
    .slice(0, maxShownDifferences)
    .map((difference) => [
      "",
      escapeControlsAndWhitespace(difference.member),
      escapeControlCharacters(describeDifference(difference)),
    ]);
  const omitted = differences.length - rows.length;
  const atLeast = partial ? "at least " : "";
  const rest =
    omitted > 0 || partial ? `  and ${atLeast}${pluralize(omitted, "more difference")}\n` : "";
  return `${heading}\n${formatColumns(rows)}\n${rest}`;
}

function describeDifference({
  what: field,
  here: local,
  there: remote,
}: MemberListDifference): string {
  if (field === "status") return `remote: ${remote ?? "unknown"}, local: ${local ?? "unknown"}`;
  if (local === null || remote === null) return `${field} differ`;
  return `remote ${field}: ${remote || "none"}, local: ${local || "none"}`;
}

function formatNames(names: readonly string[]): string {
  return names.map(escapeControlsAndWhitespace).join(", ");
}
