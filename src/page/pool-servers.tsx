import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { formatHostPort } from "../base/address.js";
import type { AdminStateCause } from "../lb/model.js";
import type { PoolStatus, ServerStatus } from "../lb/report/status.js";
import { formatCoarseDuration, pluralize, sanitizeText } from "./format.js";
import { memo } from "./hooks.js";
import { MemberName } from "./inline.js";
import { getServerDisplayState, getSyncStatus } from "./server-state.js";

interface PoolProps {
  readonly pool: PoolStatus;
  readonly isProxyReachable: boolean;
  readonly selected: string | undefined;
  readonly now: number;
}

const initialRows = 8;

/** A table of a pool's servers with their desired and live state. Drifted servers come first. */
export function PoolServerTable({ pool, isProxyReachable, selected, now }: PoolProps): JSX.Element {
  const [rowLimit, setRowLimit] = useState(initialRows);
  const { name, hosts = [], servers, free } = pool;
  const driftRank = (server: ServerStatus) =>
    Number(getSyncStatus(server, isProxyReachable) === "drifted");
  const rows = servers.toSorted((a, b) => driftRank(b) - driftRank(a));
  const rest = rows.length - rowLimit;
  return (
    <div class="pool" data-pool={name}>
      <table>
        <caption>
          {sanitizeText(name)}{" "}
          <small>
            {hosts.map((host) => `${sanitizeText(host)}, `)}
            {pluralize(servers.length, "server")}
            {free > 0 && `, ${pluralize(free, "free slot")}`}
            {!isProxyReachable && <b class="warn"> · proxy unreachable, live state unknown</b>}
          </small>
        </caption>
        {rows.length > 0 && (
          <thead>
            <tr>
              <th scope="col">Server</th>
              <th scope="col" class="wide-only">
                Address
              </th>
              <th scope="col">Desired</th>
              <th scope="col" aria-label="Sync status" />
              <th scope="col">Live</th>
              <th scope="col" class="number wide-only">
                In flight
              </th>
              <th scope="col" class="number wide-only">
                Last change
              </th>
            </tr>
          </thead>
        )}
        <tbody>
          {rows.slice(0, rowLimit).map((server) => (
            <ServerRow
              key={`${server.node} ${server.ip} ${server.port}`}
              server={server}
              isProxyReachable={isProxyReachable}
              selected={server.node === selected}
              since={formatCoarseDuration(now - Date.parse(server.since))}
            />
          ))}
        </tbody>
      </table>
      {rest > 0 && (
        <button type="button" class="more" onClick={() => setRowLimit(rowLimit * 5)}>
          Show {Math.min(rowLimit * 4, rest)} more
        </button>
      )}
    </div>
  );
}

const matchSigns = {
  "in-sync": { sign: "=", title: "in sync" },
  drifted: { sign: "≠", title: "out of sync" },
  unknown: { sign: "?", title: "unknown" },
} as const;

interface ServerRowProps {
  readonly server: ServerStatus;
  readonly isProxyReachable: boolean;
  readonly selected: boolean;
  readonly since: string;
}

const ServerRow = memo(function ServerRow(props: ServerRowProps): JSX.Element {
  const { server, isProxyReachable, selected, since } = props;
  const { node, ip, port, weight, desired, served } = server;
  const match = getSyncStatus(server, isProxyReachable);
  const { sign, title } = matchSigns[match];
  // Show the live weight only if it differs from the desired weight.
  const weightDiffers = served !== null && served.weight !== weight;
  return (
    <tr class={`${match}${selected ? " selected" : ""}`} data-server={node} data-match={match}>
      <th scope="row">
        {node === "" ? <em>unknown</em> : <MemberName name={node} maxLength={40} />}
      </th>
      <td class="wide-only">
        <code>{formatHostPort(ip, port)}</code>
      </td>
      <td>
        <StateNote
          state={desired?.admission ?? "removed"}
          notes={[
            desired === null ? "" : formatCause(desired.cause),
            weightDiffers && desired?.admission === "ready" ? `weight ${weight}` : "",
          ]}
        />
      </td>
      <td class="match" title={title}>
        <span aria-hidden="true">{sign}</span>
        <span class="hidden">{title}</span>
      </td>
      <td>
        <StateNote
          state={getServerDisplayState(server)}
          notes={[
            served?.name ?? "",
            weightDiffers && served?.state === "ready" ? `weight ${served.weight}` : "",
          ]}
        />
        {served?.up === false && served.state !== "maint" && <span class="pill bad">down</span>}
      </td>
      <td class="number wide-only">{served?.inUse}</td>
      <td class="number wide-only quiet-text">{since}</td>
    </tr>
  );
});

function StateNote({ state, notes }: { state: string; notes: readonly string[] }): JSX.Element {
  return (
    <span class={`state ${state}`}>
      <i aria-hidden="true" />
      {state} <small>{sanitizeText(notes.filter(Boolean).join(", "))}</small>
    </span>
  );
}

/** Labels for the causes whose API names are not self-explanatory. */
const causeLabels: Partial<Record<AdminStateCause, string>> = {
  alive: "",
  draining: "requested",
  damped: "flapping",
  disputed: "passes health check",
  held: "on hold",
  rival: "not the primary",
  overridden: "manual override",
};

function formatCause(cause: AdminStateCause): string {
  return causeLabels[cause] ?? cause;
}
