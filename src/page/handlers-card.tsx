import type { JSX } from "preact";
import { findFailedRun } from "../observe/handler-failure.ts";
import type { HandlerRun, HandlerStatus } from "../observe/handler-run.ts";
import type { LocalAgentInfo } from "../observe/member-info.ts";
import { CopyableCommand, suggestRerunCommand } from "./commands.tsx";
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
export function HandlersCard(props: {
  handlers: readonly HandlerStatus[];
  self: LocalAgentInfo;
}): JSX.Element {
  const { handlers, self } = props;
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
          <HandlerRows key={`${handler.kind} ${handler.script}`} handler={handler} self={self} />
        ))}
      </table>
    </details>
  );
}

function HandlerRows({
  handler,
  self,
}: {
  handler: HandlerStatus;
  self: LocalAgentInfo;
}): JSX.Element {
  const { filters, script, waiting } = handler;
  const output = sanitizeOutput(findFailedRun(handler)?.output ?? "");
  const abandoned = findAbandonedRun(handler);
  const rerun = abandoned && suggestRerunCommand(self, abandoned.id);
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
      {rerun && (
        <tr>
          <td colSpan={3}>
            <p>This run is not retried. Repeat it when you have repaired the script.</p>
            <CopyableCommand suggestion={rerun} />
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

/** Returns the failed run that nothing but a rerun will replace. A query cannot be rerun. */
function findAbandonedRun(handler: HandlerStatus): HandlerRun | undefined {
  const { resting, retriedRun, running } = handler;
  const run = findFailedRun(handler);
  const isIdle = running === null && resting === null && retriedRun === undefined;
  return isIdle && !run?.event.startsWith("query:") ? run : undefined;
}

function hasFailed(handler: HandlerStatus): boolean {
  return findFailedRun(handler) !== undefined;
}
