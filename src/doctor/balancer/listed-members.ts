import { formatHostPort, formatIp } from "../../base/cluster/address.ts";
import { getMemberServiceState, type Member } from "../../base/cluster/member.ts";
import { countOccurrences } from "../../base/collections.ts";
import { shellQuoteIfNeeded } from "../../base/text/shell-words.ts";
import {
  createHostRemediationStep,
  type Finding,
  FindingCollector,
  type FindingDetails,
  formatNameList,
  quotePositionalArgument,
  type RemediationStep,
} from "../finding.ts";
import { quoteBundledFilePath } from "../host/paths.ts";
import { readHandlerPoolStatus } from "./handler-pool.ts";
import type { ProxyTaskContext } from "./proxy-task-context.ts";

/**
 * Checks that a handler-managed HAProxy config lists the alive members. There is no such check for
 * nginx.
 */
export async function checkListedMembers(
  file: string,
  listed: ReadonlySet<string> | undefined,
  context: ProxyTaskContext,
  handler?: string,
): Promise<readonly Finding[]> {
  const { connection, handlerEnv } = context;
  const findings = new FindingCollector("pool-members", `members in ${file}`);
  if (connection === undefined) return [];
  if (listed === undefined) {
    return findings.skip(
      "not checked: HAProxy loads other files too, but its process was not found",
      {
        remedy: "pass the directory of its files to -proxy-config",
      },
    );
  }
  const pool = await readHandlerPoolStatus(connection);
  const servers = new Map(pool?.pools.flatMap((it) => it.servers).map((it) => [it.node, it]));
  const getIp = ({ address, name }: Member): string =>
    servers.get(name)?.ip ?? formatIp(address.ip);
  const isListed = (member: Member): boolean => listed.has(getIp(member));
  const isInRotation = ({ name, tags }: Member): boolean =>
    pool
      ? servers.get(name)?.desired?.admission === "ready"
      : getMemberServiceState(tags) === "ready";
  const peers = connection.members.filter(({ name }) => name !== connection.self);
  const alive = peers.filter(({ status }) => status === "alive");
  // A line belongs to the alive member at its address, whichever members had that address before.
  const aliveIps = new Set(alive.map(getIp));
  const inFile = peers
    .filter(isListed)
    .filter((member) => member.status === "alive" || !aliveIps.has(getIp(member)));
  const role =
    handlerEnv.BACKEND_ROLE ??
    findMostCommonRole(inFile) ??
    findMostCommonRole(alive.filter(({ name }) => servers.has(name))) ??
    "web";
  const expected = alive.filter(({ tags }) => tags.get("role") === role);
  const missing = expected.filter((member) => !isListed(member) && isInRotation(member));
  if (missing.length > 0) {
    const summary = `live members with role=${role} are missing from the file: ${formatNameList(missing, 8)}`;
    findings.fail(summary, explainUnlisted(context, handler));
  }
  // A pool need not select by role, and has its own check for members.
  if (expected.length === 0 && pool === undefined) {
    const roleTags = new Set(alive.map(({ tags }) => `role=${tags.get("role") ?? ""}`));
    const roles = [...roleTags].join(", ");
    findings.fail(`no live member has the tag role=${role}`, {
      cause: roles === "" ? "the agent has no live peers" : `the live members are tagged ${roles}`,
      remedy: createHostRemediationStep(
        "each web server",
        `gossipd tags -set role=${shellQuoteIfNeeded(role)}`,
      ),
    });
  }
  const stale = inFile.filter(({ status }) => status === "failed" || status === "left");
  if (stale.length > 0) {
    const names = stale.slice(0, 8).map(({ name, status }) => `${name} (${status})`);
    findings.warn(`the file lists members that are not alive: ${names.join(", ")}`, {
      remedy:
        handler === undefined
          ? []
          : (gossipd) =>
              `find out why the handler did not remove these members: ${gossipd("handlers log")}`,
    });
  }
  return findings.okIfNoProblems(
    `the file lists every member with role=${role} (${expected.length})`,
  );
}

function explainUnlisted(context: ProxyTaskContext, handler: string | undefined): FindingDetails {
  if (handler === undefined) {
    const remedy = `start the agent with: -event-handler '*=${quoteBundledFilePath("handlers/haproxy.sh")}'`;
    return { cause: "no event handler is configured to add the missing members", remedy };
  }
  const { host, port } = context.target;
  // Serf agents do not support `handlers rerun`.
  const rerun: RemediationStep = context.connection?.handlerStates
    ? (gossipd) =>
        `run the handler again: ${gossipd("handlers rerun")} ${quotePositionalArgument(handler)}`
    : `run the handler manually: SERF_EVENT=member-join SERF_RPC_ADDR=${formatHostPort(host, port)} ` +
      `sh -c ${quotePositionalArgument(handler)}`;
  const remedy: readonly RemediationStep[] = [
    (gossipd) =>
      `check the handler's status (${gossipd("handlers")}) and recent runs (${gossipd("handlers log")})`,
    rerun,
  ];
  return {
    cause: "the handler failed, did not run for these members, or writes to a different file",
    remedy,
  };
}

function findMostCommonRole(members: readonly Member[]): string | undefined {
  const counts = countOccurrences(members.flatMap(({ tags }) => tags.get("role") ?? []));
  return [...counts].sort(([, a], [, b]) => b - a)[0]?.[0];
}
