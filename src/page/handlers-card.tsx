import type { JSX } from "preact";
import { findFailedRun } from "../observe/handler-failure.ts";
import type { HandlerStatus } from "../observe/handler-run.ts";
import { describeRunResult } from "./descriptions.ts";
import {
  formatCoarseDuration,
  formatTimeAgo,
  pluralize,
  sanitizeOutput,
  sanitizeText,
} from "./format.ts";
import { useAgentNow } from "./hooks.ts";

/** Shows each event handler's current or last run and backlog, and the output of a failed run. */
export function HandlersCard({ handlers }: { handlers: readonly HandlerStatus[] }): JSX.Element {
  const failing = handlers.filter(hasFailed).length;
  return (
    <details class="card handlers" aria-label="Event handlers" open>
      <summary>
        <h2>Event handlers</h2>
        {failing > 0 && <span class="pill bad">{failing} failing</span>}
        <small>{pluralize(handlers.length, "handler")}</small>
      </summary>
      <table>
        <thead>
          <tr>
            <th scope="col">Handler</th>
            <th scope="col">Status</th>
            <th scope="col" class="number">
              Backlog
            </th>
          </tr>
        </thead>
        {handlers.map((handler) => (
          <HandlerRows key={`${handler.kind} ${handler.script}`} handler={handler} />
        ))}
      </table>
    </details>
  );
}

function HandlerRows({ handler }: { handler: HandlerStatus }): JSX.Element {
  const { filters, script, waiting } = handler;
  const output = sanitizeOutput(findFailedRun(handler)?.output ?? "");
  return (
    <tbody data-handler={script}>
      <tr class={hasFailed(handler) ? "attention" : ""}>
        <th scope="row">
          <code>{sanitizeText(script)}</code> <small>{sanitizeText(filters.join(", "))}</small>
        </th>
        <td>
          <RunStatus handler={handler} />
        </td>
        <td class="number">{waiting}</td>
      </tr>
      {output && (
        <tr>
          <td colSpan={3}>
            <pre>{output}</pre>
          </td>
        </tr>
      )}
    </tbody>
  );
}

/** A run in progress comes first, because an earlier success says nothing about a script that hangs. */
function RunStatus({ handler }: { handler: HandlerStatus }): JSX.Element {
  const now = useAgentNow();
  const { lastRun, running } = handler;
  const ended = findFailedRun(handler) ?? lastRun;
  const run = running ?? ended;
  if (run === null) return <>no run yet</>;
  const age = now - Date.parse(run.startedAt);
  const status = running ? `running for ${formatCoarseDuration(age)}` : describeRunResult(run);
  const previous = ended && `previous run: ${describeRunResult(ended)}`;
  const note = [run.event, running ? previous : formatTimeAgo(age)].filter(Boolean).join(", ");
  return (
    <>
      {sanitizeText(status)} <small>{sanitizeText(note)}</small>
    </>
  );
}

function hasFailed(handler: HandlerStatus): boolean {
  return findFailedRun(handler) !== undefined;
}
