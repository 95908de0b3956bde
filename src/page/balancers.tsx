import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { BalancerStatus, LbStatus } from "../lb/report/status.js";
import { differingOf } from "./balance.js";
import { ago, counted, listed, shortened, shown, span } from "./format.js";
import { useNow } from "./hooks.js";
import { memo } from "./memo.js";
import { Pool } from "./pool.js";

interface BalancersProps {
  readonly lb: LbStatus;
  readonly chosen: string | undefined;
  readonly clockAhead: number;
  readonly onChoose: (name: string | undefined) => void;
}

/** What the agent wants of each proxy beside what the proxy really serves. */
export const Balancers = memo(function Balancers({ lb, ...rest }: BalancersProps): JSX.Element {
  return (
    <>
      {lb.balancers.map((balancer) => (
        <Balancer key={balancer.name} balancer={balancer} {...rest} />
      ))}
    </>
  );
});

const conditionWords: Readonly<Record<BalancerStatus["condition"], string>> = {
  "warming up": "starting",
  paused: "paused",
  working: "changing",
  waiting: "waiting",
  "in step": "as wanted",
  failed: "failed",
};

/** One line while all is as wanted; it opens when something is not, and stays open until it is closed. */
function Balancer({
  balancer,
  chosen,
  clockAhead,
  onChoose,
}: Omit<BalancersProps, "lb"> & { balancer: BalancerStatus }): JSX.Element {
  const now = useNow() + clockAhead;
  const { name, kind, condition, dryRun, file, ok, pools, appliedAt } = balancer;
  const known = balancer.process !== null;
  const differing = differingOf(pools, known).length;
  const isWrong = !ok || !known || differing > 0;
  const card = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    if (isWrong && card.current !== null) card.current.open = true;
  }, [isWrong]);
  const tone = !ok ? "bad" : isWrong || condition !== "in step" ? "warn" : "good";
  const servers = pools.reduce((sum, pool) => sum + pool.servers.length, 0);
  const byTrouble = pools.toSorted(
    (one, other) => differingOf([other], known).length - differingOf([one], known).length,
  );
  return (
    <details
      ref={card}
      class="card balancer"
      aria-label={`Balancer ${shown(name)}`}
      data-balancer={name}
    >
      <summary>
        <h2>Balancer {shown(name)}</h2>
        <span class={`pill ${tone}`} data-condition={condition}>
          {differing > 0 ? `${differing} not as wanted` : conditionWords[condition]}
        </span>
        <small>
          {shown(kind)}, {counted(servers, "server")}
          {dryRun && ", dry run: nothing is written"}
          {appliedAt !== null && `, confirmed ${ago(now - Date.parse(appliedAt))}`}
        </small>
      </summary>
      <Notices balancer={balancer} now={now} />
      {byTrouble.map((pool) => (
        <Pool
          key={pool.name}
          pool={pool}
          known={known}
          chosen={chosen}
          now={now}
          onChoose={onChoose}
        />
      ))}
      <p class="nothing">
        {pools.length === 0 && "It has no pools yet. "}Written to {shown(file)}
      </p>
    </details>
  );
}

/** What keeps what is served from being what the members say. */
function Notices({ balancer, now }: { balancer: BalancerStatus; now: number }): JSX.Element | null {
  const { reason, next, waits, holds, damped, refused, lingering, condition } = balancer;
  const notices: JSX.Element[] = [];
  if (reason !== null)
    notices.push(
      <Notice tone="bad" title="Problem">
        {shown(reason)}
      </Notice>,
    );
  if (next !== null && condition !== "in step") {
    const wait = next.at === null ? 0 : Date.parse(next.at) - now;
    const when = wait < 1_000 ? "" : `, in ${span(wait)}`;
    notices.push(
      <Notice tone="info" title="Next">
        {shown(next.what)}
        {when}; waits for {shown(next.waitsFor)}
      </Notice>,
    );
  }
  for (const wait of waits.slice(0, mostNotices)) {
    notices.push(
      <Notice tone="info" title="Waits">
        {shown(wait)}
      </Notice>,
    );
  }
  for (const { pool, kind, nodes, reason: why, until } of holds.slice(0, mostNotices)) {
    notices.push(
      <Notice tone="warn" title="Held">
        {shown(pool)}, {kind}: {shown(why)}
        {nodes.length > 0 && ` (${shown(listed(nodes))})`}
        {until !== null && `, for ${span(Date.parse(until) - now)}`}
      </Notice>,
    );
  }
  for (const { node, until } of damped.slice(0, mostNotices)) {
    if (until === null) continue;
    notices.push(
      <Notice tone="warn" title="Damped">
        {shown(node)} comes and goes: held out for {span(Date.parse(until) - now)}
      </Notice>,
    );
  }
  for (const { pool, node, reason: why } of refused.slice(0, mostNotices)) {
    notices.push(
      <Notice tone="warn" title="Refused">
        {shortened(shown(node), 60)} in {shown(pool)}: {shown(why)}
      </Notice>,
    );
  }
  if (lingering > 0) {
    notices.push(
      <Notice tone="info" title="Old ones">
        {counted(lingering, "process", "processes")} of earlier configurations still serve their
        last connections
      </Notice>,
    );
  }
  return notices.length === 0 ? null : <ul class="notices">{notices}</ul>;
}

const mostNotices = 8;

function Notice({
  tone,
  title,
  children,
}: {
  tone: string;
  title: string;
  children: ComponentChildren;
}): JSX.Element {
  return (
    <li class={tone}>
      <b>{title}</b> <span>{children}</span>
    </li>
  );
}
