import { asOperatorError } from "../../base/errors.js";
import { pluralize } from "../../base/phrases.js";
import type { ViewDifference } from "../../observe/view/view-exchange.js";
import type { Arguments, Terminal } from "../command.js";
import { escapeControls, escapeField, layOut, toJson } from "../output.js";
import { adviceFor, withAgent } from "../rpc-options.js";
import { type Agreement, findAgreement, type OtherView } from "./agreement.js";

/** Maximum number of differences to print per view. The JSON output includes all of them. */
const maxShown = 20;

/**
 * Implements `members -agree`. The exit code is 2 if no other member responded or the agent is
 * unreachable.
 */
export async function showAgreement(
  format: "text" | "json",
  args: Arguments,
  terminal: Terminal,
): Promise<number> {
  try {
    const found = await withAgent(args, terminal, findAgreement);
    terminal.out(format === "json" ? `${toJson(found)}\n` : agreementText(found));
    const isAlone = found.same.length === 1 && found.others.length === 0;
    if (isAlone && found.silent.length > 0) return 2;
    return found.agree ? 0 : 1;
  } catch (thrown) {
    terminal.out(`${asOperatorError(thrown).message}\n`);
    terminal.err(adviceFor(thrown));
    return 2;
  }
}

/** Lists the members that agree, those that differ and how, and those that did not respond. */
function agreementText(agreement: Agreement): string {
  const { agree, digest, members, node, others, same, silent } = agreement;
  const answered = same.length + others.reduce((sum, { nodes }) => sum + nodes.length, 0);
  const known = `${escapeField(node)} knows ${pluralize(members, "member")}, view ${digest}`;
  const verdict = agree ? "agree" : "do not agree";
  const isMost = others.every(({ nodes }) => nodes.length <= same.length);
  const most = agree || isMost ? "" : `; most see it otherwise than ${escapeField(node)}`;
  return [
    `${known}\n${answered} of ${answered + silent.length} answered and ${verdict}${most}\n`,
    `same here:  ${escapedNames(same)}\n`,
    ...others.map(otherText),
    silent.length === 0
      ? ""
      : `no answer:  ${escapedNames(silent)} (agents of Serf never answer this)\n`,
  ].join("");
}

function otherText({ nodes, differences, partial }: OtherView): string {
  const names = escapedNames(nodes);
  if (differences === undefined) return `differs:    ${names}, in what was not found out\n`;
  if (differences.length === 0 && !partial)
    return `changing:   ${names}, what differed is the same by now\n`;
  const label =
    !partial && differences.every(({ remembered }) => remembered) ? "remembers:" : "differs:  ";
  const rows = differences
    .slice(0, maxShown)
    .map((one) => ["", escapeField(one.member), escapeControls(describeDifference(one))]);
  const more = differences.length - rows.length;
  const least = partial ? "at least " : "";
  const rest = more > 0 || partial ? `  and ${least}${pluralize(more, "difference")} more\n` : "";
  return `${label}  ${names}\n${layOut(rows)}\n${rest}`;
}

function describeDifference({ what, here, there }: ViewDifference): string {
  if (what === "status") return `${there ?? "unknown"} there, ${here ?? "unknown"} here`;
  if (here === null || there === null) return `${what} differ`;
  return `${what} ${there || "none"} there, ${here || "none"} here`;
}

function escapedNames(names: readonly string[]): string {
  return names.map(escapeField).join(", ");
}
