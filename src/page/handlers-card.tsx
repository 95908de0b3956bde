import type { JSX } from "preact";
import type { HandlerStatus } from "../observe/handler-run.js";
import { formatTimeAgo, pluralize, sanitizeText } from "./format.js";
import { useAgentNow } from "./hooks.js";

/** Shows each event handler's last result and backlog, and the output of a failed run. */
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
            <th scope="col">Last result</th>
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
  const { filters, lastRun, running, script, waiting } = handler;
  const now = useAgentNow();
  const output = hasFailed(handler) ? lastRun?.output.trimEnd().replaceAll("\t", "  ") : undefined;
  return (
    <tbody data-handler={script}>
      <tr class={hasFailed(handler) ? "attention" : ""}>
        <th scope="row">
          <code>{sanitizeText(script)}</code> <small>{sanitizeText(filters.join(", "))}</small>
        </th>
        <td>
          {sanitizeText(lastRun?.failure ?? lastRun?.result ?? "none yet")}{" "}
          <small>
            {lastRun &&
              `${sanitizeText(lastRun.event)}, ${formatTimeAgo(now - Date.parse(lastRun.startedAt))}`}
            {running && " (running now)"}
          </small>
        </td>
        <td class="number">{waiting}</td>
      </tr>
      {output && (
        <tr>
          <td colSpan={3}>
            <pre>{output.split(/\r?\n/).map(sanitizeText).join("\n")}</pre>
          </td>
        </tr>
      )}
    </tbody>
  );
}

function hasFailed({ lastRun }: HandlerStatus): boolean {
  return lastRun !== null && lastRun.result !== "ok";
}
