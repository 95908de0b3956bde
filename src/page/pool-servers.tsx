import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import { formatHostPort } from "../base/cluster/address.js";
import { compareStrings } from "../base/text/compare-strings.js";
import { type Millis, minutes } from "../base/units.js";
import { needsAttention } from "../lb/model/verdict.js";
import type { PoolStatus, ServerStatus } from "../lb/report/status.js";
import { formatCoarseDuration, pluralize, sanitizeText } from "./format.js";
import { memo } from "./hooks.js";
import { MemberName } from "./inline.js";

interface PoolProps {
  readonly pool: PoolStatus;
  readonly selected: string | undefined;
  readonly now: number;
}

const initialRows = 8;

/** Maximum number of removed servers that a table keeps showing. The oldest are dropped first. */
const maxRemovedRows = 8;

/** How long a removed server stays in the table. */
const removedRowTtl: Millis = minutes(5);

/** A table of a pool's servers and their verdicts. Those that need attention come first. */
export function PoolServerTable({ pool, selected, now }: PoolProps): JSX.Element {
  const [rowLimit, setRowLimit] = useState(initialRows);
  const { name, hosts = [], servers, free } = pool;
  const shown = useRef<readonly ServerStatus[]>([]);
  shown.current = keepRemovedServers(shown.current, servers, now);
  const rank = ({ verdict }: ServerStatus) => Number(needsAttention(verdict));
  const rows = shown.current.toSorted((a, b) => rank(b) - rank(a));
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
          </small>
        </caption>
        {rows.length > 0 && (
          <thead>
            <tr>
              <th scope="col">Server</th>
              <th scope="col" class="wide-only">
                Address
              </th>
              <th scope="col">Status</th>
              <th scope="col" class="number wide-only">
                In use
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

/**
 * Returns `current` and the servers in `shown` whose members have since been removed, so that
 * a row does not vanish while the operator is looking at it.
 */
export function keepRemovedServers(
  shown: readonly ServerStatus[],
  current: readonly ServerStatus[],
  now: number,
): readonly ServerStatus[] {
  const nodes = new Set(current.map(({ node }) => node));
  const removed = shown
    .filter(({ node }) => !nodes.has(node))
    .map((server): ServerStatus => {
      if (server.desired === null && server.served === null) return server;
      const reason = server.verdict === "out" ? server.reason : "removed";
      const since = new Date(now).toISOString();
      return { ...server, desired: null, served: null, verdict: "out", reason, since };
    })
    .filter(({ since }) => now - Date.parse(since) < removedRowTtl)
    .sort((a, b) => compareStrings(b.since, a.since));
  const rows = [...current, ...removed.slice(0, maxRemovedRows)];
  return removed.length === 0 ? rows : rows.sort((a, b) => compareStrings(a.node, b.node));
}

interface ServerRowProps {
  readonly server: ServerStatus;
  readonly selected: boolean;
  readonly since: string;
}

const ServerRow = memo(function ServerRow(props: ServerRowProps): JSX.Element {
  const { server, selected, since } = props;
  const { node, ip, port, reason, served, verdict } = server;
  const classes = `${needsAttention(verdict) ? "attention" : ""}${selected ? " selected" : ""}`;
  return (
    <tr class={classes} data-server={node} data-verdict={verdict}>
      <th scope="row">
        {node === "" ? <em>unknown</em> : <MemberName name={node} maxLength={40} />}
      </th>
      <td class="wide-only">
        <code>{server.isPortUnknown ? ip : formatHostPort(ip, port)}</code>
      </td>
      <td>
        <span class={`state ${verdict}`}>
          <i aria-hidden="true" />
          {verdict} <small>{sanitizeText(reason ?? "")}</small>
        </span>
      </td>
      <td class="number wide-only">{served?.inUse}</td>
      <td class="number wide-only quiet-text">{since}</td>
    </tr>
  );
});
