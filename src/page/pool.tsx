import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { PoolStatus, ServerStatus } from "../lb/report/status.js";
import { matchOf } from "./balance.js";
import { counted, shortened, shown, span } from "./format.js";
import { memo } from "./memo.js";

interface PoolProps {
  readonly pool: PoolStatus;
  readonly known: boolean;
  readonly chosen: string | undefined;
  readonly now: number;
  readonly onChoose: (name: string | undefined) => void;
}

const atOnce = 6;

/** Each server of a pool as it is wanted, beside what the proxy has of it; what differs comes first. */
export function Pool({ pool, known, chosen, now, onChoose }: PoolProps): JSX.Element {
  const [most, setMost] = useState(atOnce);
  const { name, servers, free } = pool;
  const differs = (server: ServerStatus) => Number(matchOf(server, known) === "differs");
  const rows = servers.toSorted((one, other) => differs(other) - differs(one));
  const rest = rows.length - most;
  return (
    <div class="pool" data-pool={name}>
      <table>
        <caption>
          {shown(name)}{" "}
          <small>
            {counted(servers.length, "server")}
            {free > 0 && `, room for ${free} more without a reload`}
            {!known && <b class="warn"> · the proxy does not say what it serves</b>}
          </small>
        </caption>
        {rows.length > 0 && (
          <thead>
            <tr>
              <th scope="col">Server</th>
              <th scope="col" class="where">
                Address
              </th>
              <th scope="col">Wanted</th>
              <th scope="col" aria-label="Compared" />
              <th scope="col">In the proxy</th>
              <th scope="col" class="number where">
                Requests
              </th>
              <th scope="col" class="number where">
                Since
              </th>
            </tr>
          </thead>
        )}
        <tbody>
          {rows.slice(0, most).map((server) => (
            <Server
              key={`${server.node} ${server.ip} ${server.port}`}
              server={server}
              known={known}
              chosen={server.node === chosen}
              since={span(now - Date.parse(server.since))}
              onChoose={onChoose}
            />
          ))}
        </tbody>
      </table>
      {rest > 0 && (
        <button type="button" class="more" onClick={() => setMost(most * 5)}>
          Show {Math.min(most * 4, rest)} more
        </button>
      )}
    </div>
  );
}

const matchSigns = {
  same: { sign: "=", title: "as wanted" },
  differs: { sign: "≠", title: "not as wanted" },
  unknown: { sign: "?", title: "not known" },
} as const;

interface ServerProps {
  readonly server: ServerStatus;
  readonly known: boolean;
  readonly chosen: boolean;
  readonly since: string;
  readonly onChoose: (name: string | undefined) => void;
}

const Server = memo(function Server(props: ServerProps): JSX.Element {
  const { server, known, chosen, since, onChoose } = props;
  const { node, ip, port, weight, desired, served } = server;
  const match = matchOf(server, known);
  const { sign, title } = matchSigns[match];
  // What is equal on both sides says nothing.
  const isWeighed = served !== null && served.weight !== weight;
  return (
    <tr class={`${match}${chosen ? " chosen" : ""}`} data-server={node} data-match={match}>
      <th scope="row">
        {node === "" ? (
          <em>no member's</em>
        ) : (
          <button type="button" class="name" onClick={() => onChoose(node)}>
            {shortened(shown(node), 40)}
          </button>
        )}
      </th>
      <td class="where">
        <code>{ip.includes(":") ? `[${ip}]:${port}` : `${ip}:${port}`}</code>
      </td>
      <td>
        <State
          state={desired?.admission ?? "gone"}
          notes={[
            desired === null || desired.cause === "alive" ? "" : desired.cause,
            isWeighed && desired?.admission === "ready" ? `weight ${weight}` : "",
          ]}
        />
      </td>
      <td class="match" title={title}>
        <span aria-hidden="true">{sign}</span>
        <span class="hidden">{title}</span>
      </td>
      <td>
        <State
          state={served === null ? "absent" : served.state === "maint" ? "out" : served.state}
          notes={[
            served?.name ?? "",
            isWeighed && served?.state === "ready" ? `weight ${served.weight}` : "",
          ]}
        />
        {served?.up === false && served.state !== "maint" && <span class="pill bad">down</span>}
      </td>
      <td class="number where">{served?.inUse}</td>
      <td class="number where quiet-text">{since}</td>
    </tr>
  );
});

function State({ state, notes }: { state: string; notes: readonly string[] }): JSX.Element {
  return (
    <span class={`state ${state}`}>
      <i aria-hidden="true" />
      {state} <small>{shown(notes.filter(Boolean).join(", "))}</small>
    </span>
  );
}
