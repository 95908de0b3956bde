import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { BalancerStatus } from "../lb/report/status.js";
import { abridged, ago, howMany, printable, span } from "./format.js";
import { memo, useAgentNow } from "./hooks.js";
import { differingOf, PoolServers } from "./pool.js";
import { memberNames } from "./words.js";

interface BalancerProps {
  readonly balancer: BalancerStatus;
  readonly chosen: string | undefined;
}

const conditionWords: Readonly<Record<BalancerStatus["condition"], string>> = {
  "warming up": "starting",
  paused: "paused",
  working: "changing",
  waiting: "waiting",
  "in step": "as wanted",
  failed: "failed",
};

/**
 * Shows a proxy's desired state next to its live state. The card is collapsed while they match. It
 * expands on a problem and stays open until the user closes it.
 */
export const BalancerCard = memo(function BalancerCard(props: BalancerProps): JSX.Element {
  const { balancer, chosen } = props;
  const now = useAgentNow();
  const { name, kind, condition, dryRun, file, ok, pools, appliedAt } = balancer;
  const known = balancer.process !== null;
  const differing = differingOf(pools, known).length;
  const isWrong = !ok || !known || differing > 0;
  const card = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    if (isWrong && card.current !== null) card.current.open = true;
  }, [isWrong]);
  const tone = isWrong || condition !== "in step" ? "warn" : "good";
  const servers = pools.reduce((sum, pool) => sum + pool.servers.length, 0);
  const byTrouble = pools.toSorted(
    (one, other) => differingOf([other], known).length - differingOf([one], known).length,
  );
  return (
    <details
      ref={card}
      class="card balancer"
      aria-label={`Balancer ${printable(name)}`}
      data-balancer={name}
    >
      <summary>
        <h2>Balancer {printable(name)}</h2>
        <span class={`pill ${ok ? tone : "bad"}`} data-condition={condition}>
          {differing > 0 ? `${differing} not as wanted` : conditionWords[condition]}
        </span>
        <small>
          {printable(kind)}, {howMany(servers, "server")}
          {dryRun && ", dry run: nothing is written"}
          {appliedAt !== null && `, confirmed ${ago(now - Date.parse(appliedAt))}`}
        </small>
      </summary>
      <Notices balancer={balancer} now={now} />
      {byTrouble.map((pool) => (
        <PoolServers key={pool.name} pool={pool} known={known} chosen={chosen} now={now} />
      ))}
      <p class="nothing">
        {pools.length === 0 && "It has no pools yet. "}Written to {printable(file)}
      </p>
    </details>
  );
});

/** Lists the reasons why the live state differs from the desired state. */
function Notices({ balancer, now }: { balancer: BalancerStatus; now: number }): JSX.Element | null {
  const { reason, next, waits, holds, damped, refused, lingering, condition } = balancer;
  const notices: JSX.Element[] = [];
  const add = (tone: string, title: string, text: string) =>
    notices.push(
      <li class={tone}>
        <b>{title}</b> <span>{printable(text)}</span>
      </li>,
    );
  const left = (until: string) => span(Date.parse(until) - now);

  if (reason !== null) add("bad", "Problem", reason);
  if (next !== null && condition !== "in step") {
    const wait = next.at === null ? 0 : Date.parse(next.at) - now;
    const when = wait < 1_000 ? "" : `, in ${span(wait)}`;
    add("info", "Next", `${next.what}${when}; waits for ${next.waitsFor}`);
  }
  for (const wait of waits.slice(0, mostNotices)) add("info", "Waits", wait);
  for (const { pool, kind, nodes, reason: why, until } of holds.slice(0, mostNotices)) {
    const whom = nodes.length > 0 ? ` (${memberNames(nodes)})` : "";
    const howLong = until === null ? "" : `, for ${left(until)}`;
    add("warn", "Held", `${pool}, ${kind}: ${why}${whom}${howLong}`);
  }
  for (const { node, until } of damped.slice(0, mostNotices)) {
    if (until === null) continue;
    add("warn", "Damped", `${node} comes and goes: held out for ${left(until)}`);
  }
  for (const { pool, node, reason: why } of refused.slice(0, mostNotices)) {
    add("warn", "Refused", `${abridged(node, 60)} in ${pool}: ${why}`);
  }
  if (lingering > 0) {
    const old = howMany(lingering, "process", "processes");
    add("info", "Old ones", `${old} of earlier configurations still serve their last connections`);
  }
  return notices.length === 0 ? null : <ul class="notices">{notices}</ul>;
}

const mostNotices = 8;
