import { catchOperatorError, type OperatorError } from "../../base/errors.ts";
import { quoteValue } from "../../base/input/input-mistakes.ts";
import { readRegularFile } from "../../system/files/read-text.ts";
import type { BalancerConfig } from "./config.ts";

/** Maximum number of mistyped markers that are reported for one file. */
const maxReportedMarkers = 10;

/**
 * Matches a line that consists of the words of a marker in any letter case and order, with any
 * comment characters and separators. A commented-out marker, which has two separate "#", does not
 * match.
 */
const markerLikePattern =
  /^(?:#+|\/\/|;+)?\s*(?:gossipd?[\s:_-]*(begin|start|end|stop)|(begin|start|end|stop)[\s:_-]+gossipd)(?:[\s:]+([\w.-]+))?(?:\s*[#;(].*)?$/i;

/** A longer line is not examined, which bounds the time spent in {@link markerLikePattern}. */
const maxMarkerLength = 200;

/**
 * Reads a proxy's configuration file. Returns an `OperatorError` with the reason if it is
 * missing, unreadable or too large.
 */
export function tryReadProxyFile(path: string): string | OperatorError {
  return catchOperatorError(() => readRegularFile(path));
}

/** Describes each line of a balancer's file that resembles a marker but is not recognized as one. */
export function findMistypedMarkers({ file, template }: BalancerConfig): string[] {
  const text = template === undefined ? tryReadProxyFile(file) : "";
  if (typeof text !== "string") return [];
  const mistakes: string[] = [];
  for (const [index, line] of text.split("\n").entries()) {
    const marker = suggestMarker(line.replace(/^[ \t]+/, ""));
    if (marker === undefined) continue;
    mistakes.push(
      `${file}, line ${index + 1}: ${quoteValue(line.trim())} is not recognized as a marker; change it to "${marker}"`,
    );
    if (mistakes.length === maxReportedMarkers) break;
  }
  return mistakes;
}

/** Returns the marker that an unindented line was meant to be, unless it is a valid marker. */
function suggestMarker(line: string): string | undefined {
  const match = line.length > maxMarkerLength ? null : markerLikePattern.exec(line.trim());
  if (match === null) return undefined;
  const [, verbAfter, verbBefore, name = ""] = match;
  const verb = /begin|start/i.test(verbAfter ?? verbBefore ?? "") ? "begin" : "end";
  const isValid = /^# gossipd (begin|end)([ \t]+\S+)?[ \t]*\r?$/.test(line);
  return isValid ? undefined : `# gossipd ${verb} ${name}`.trim();
}
