import { asOperatorError } from "../../base/errors.js";
import { pluralize } from "../../base/phrases.js";
import type { ViewDifference } from "../../observe/view/view-query.js";
import type { ParsedArgs, Terminal } from "../command.js";
import { escapeControls, escapeField, formatColumns, toJson } from "../output.js";
import { getErrorHint, withAgent } from "../rpc-options.js";
import { type Agreement, compareViews, type DivergentView } from "./agreement.js";

/** Maximum number of differences to print per view. The JSON output includes all of them. */
const maxShownDifferences = 20;

/**
 * Implements `members -agree`. The exit code is 2 if no other member responded or the agent is
 * unreachable.
 */
export async function showAgreement(
  format: "text" | "json",
  args: ParsedArgs,
  terminal: Terminal,
): Promise<number> {
  try {
    const agreement = await withAgent(args, terminal, compareViews);
    terminal.out(format === "json" ? `${toJson(agreement)}\n` : formatAgreement(agreement));
    const isAlone = agreement.same.length === 1 && agreement.others.length === 0;
    if (isAlone && agreement.silent.length > 0) return 2;
    return agreement.agree ? 0 : 1;
  } catch (error) {
    terminal.out(`${asOperatorError(error).message}\n`);
    terminal.err(getErrorHint(error));
    return 2;
  }
}

/** Lists the members that agree, those that differ and how, and those that did not respond. */
function formatAgreement(agreement: Agreement): string {
  const { agree, digest, members, node, others, same, silent } = agreement;
  const responded = same.length + others.reduce((sum, { nodes }) => sum + nodes.length, 0);
  const summary = `${escapeField(node)} knows ${pluralize(members, "member")}, view ${digest}`;
  const verdict = agree ? "agree" : "do not agree";
  const isLargestGroup = others.every(({ nodes }) => nodes.length <= same.length);
  const minorityNote =
    agree || isLargestGroup ? "" : `; most see it otherwise than ${escapeField(node)}`;
  return [
    `${summary}\n${responded} of ${responded + silent.length} answered and ${verdict}${minorityNote}\n`,
    `same here:  ${formatNames(same)}\n`,
    ...others.map(formatDivergentView),
    silent.length === 0
      ? ""
      : `no answer:  ${formatNames(silent)} (agents of Serf never answer this)\n`,
  ].join("");
}

function formatDivergentView({ nodes, differences, partial }: DivergentView): string {
  const names = formatNames(nodes);
  if (differences === undefined) return `differs:    ${names}, in what was not found out\n`;
  if (differences.length === 0 && !partial)
    return `changing:   ${names}, what differed is the same by now\n`;
  const label =
    !partial && differences.every(({ remembered }) => remembered) ? "remembers:" : "differs:  ";
  const rows = differences
    .slice(0, maxShownDifferences)
    .map((difference) => [
      "",
      escapeField(difference.member),
      escapeControls(describeDifference(difference)),
    ]);
  const omitted = differences.length - rows.length;
  const atLeast = partial ? "at least " : "";
  const rest =
    omitted > 0 || partial ? `  and ${atLeast}${pluralize(omitted, "difference")} more\n` : "";
  return `${label}  ${names}\n${formatColumns(rows)}\n${rest}`;
}

function describeDifference({ what, here, there }: ViewDifference): string {
  if (what === "status") return `${there ?? "unknown"} there, ${here ?? "unknown"} here`;
  if (here === null || there === null) return `${what} differ`;
  return `${what} ${there || "none"} there, ${here || "none"} here`;
}

function formatNames(names: readonly string[]): string {
  return names.map(escapeField).join(", ");
}
