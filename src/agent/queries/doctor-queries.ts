import type { Member } from "../../base/cluster/member.ts";
import { lazyImport } from "../../base/lazy-import.ts";
import type { Bytes } from "../../base/units.ts";
import type { Finding } from "../../doctor/finding.ts";
import type {
  AgentDiagnosticInfo,
  ApplicationStatus,
  ReadinessStatus,
} from "../../observe/agent-setup.ts";
import {
  type HostPortStatus,
  maxReportedProblems,
  type PathDiagnosis,
  type ReachabilityResponse,
  reachabilityQueryName,
  reachabilityRequestSchema,
} from "../../observe/reachability.ts";
import { decodeText, encodeText } from "../../wire/text.ts";
import { packageVersion } from "../config/package-version.ts";
import type { PathProber } from "../net/diagnosis/path-check.ts";
import {
  getMaxResponsePayloadBytes,
  type IntrospectionServices,
  type QueryResponseSizeParams,
} from "./introspection.ts";

/** Dependencies for answering the doctor's reachability and application queries. */
export interface DoctorQueryDeps extends QueryResponseSizeParams {
  readonly members: () => readonly Member[];
  readonly prober: PathProber;
  readonly setup: () => AgentDiagnosticInfo;
  /** Returns the state of the supervised application, if there is one. */
  readonly application: () => ApplicationStatus | undefined;
  /** Returns the state of the application that the agent only checks, if there is one. */
  readonly readiness: () => ReadinessStatus | undefined;
}

/** Maximum number of queries handled concurrently. Any cluster member can send them. */
const maxConcurrentQueries = 4;

/** How long a report is cached, so that a requester paging through it sees consistent results. */
const reportTtl = 2_000;

/** Maximum size of a request. Valid requests are small, so larger payloads are ignored. */
const maxRequestBytes = 1_024;

/**
 * Registers the introspection methods and the peer query that `gossipd doctor` uses to ping members
 * and check local ports. The probing code is loaded on first use.
 */
export function registerDoctorQueries(
  { peerQueries, methods }: IntrospectionServices,
  deps: DoctorQueryDeps,
): void {
  const { application, members, prober, readiness, self, setup } = deps;
  let inFlight = 0;
  let cachedReport:
    | { readonly at: number; readonly findings: Promise<readonly Finding[]> }
    | undefined;

  methods.on("setup", setup);
  methods.on("application", () => {
    const checked = readiness();
    return { application: application() ?? null, ...(checked && { readiness: checked }) };
  });
  methods.on("reach", async ({ node }) => (await probeMember(node)) ?? { reach: null });
  methods.on("seeds", async () => ({ seeds: await prober.probeSeeds() }));
  peerQueries.set(reachabilityQueryName, async (payload, from) => {
    if (payload.length > maxRequestBytes) return undefined;
    const request = reachabilityRequestSchema.parseText(decodeText(payload));
    if (request === undefined || inFlight >= maxConcurrentQueries) return undefined;
    inFlight += 1;
    try {
      const { node, port, application: skip } = request;
      const [path, state] = await Promise.all([
        node === undefined ? null : probeMember(node),
        port === undefined ? null : checkPort(port, findMember(self)),
      ]);
      const alive = members().filter(({ status }) => status === "alive").length;
      const response: ReachabilityResponse = {
        now: Date.now(),
        alive,
        release: packageVersion,
        reach: path?.reach ?? null,
        port: state,
      };
      if (skip === undefined) return encodeText(JSON.stringify(response));
      return await encodeWithApplication(response, skip, getMaxResponsePayloadBytes(from, deps));
    } finally {
      inFlight -= 1;
    }
  });

  function findMember(node: string): Member | undefined {
    return members().find(({ name }) => name === node);
  }

  async function probeMember(node: string): Promise<PathDiagnosis | undefined> {
    const member = findMember(node);
    return member && (await prober.probePeer(member.address));
  }

  async function encodeWithApplication(
    response: ReachabilityResponse,
    skip: number,
    maxBytes: number,
  ): Promise<Bytes> {
    const state = application() ?? readiness();
    if (state === undefined) return encodeText(JSON.stringify({ ...response, application: null }));
    const { diagnoseApplication, encodeApplicationReport } = await lazyImport(
      () => import("./application-report.ts"),
    );
    if (cachedReport === undefined || performance.now() - cachedReport.at > reportTtl) {
      cachedReport = {
        at: performance.now(),
        findings: diagnoseApplication(state, findMember(self)),
      };
    }
    const findings = (await cachedReport.findings).slice(0, maxReportedProblems);
    return encodeApplicationReport(response, findings, skip, maxBytes);
  }
}

async function checkPort(port: number, member: Member | undefined): Promise<HostPortStatus> {
  const { getPortListenStatus, readListeningSockets } = await lazyImport(
    () => import("../../system/network/listening-sockets.ts"),
  );
  const { isServiceBehindNat } = await lazyImport(() => import("../../doctor/cluster/nat.ts"));
  const { findListenerFamily } = await lazyImport(
    () => import("../../doctor/host/address-family.ts"),
  );
  const listeners = await readListeningSockets();
  const family = listeners && findListenerFamily(listeners, port);
  const status = { ...getPortListenStatus(listeners, port), ...(family && { family }) };
  return member !== undefined && isServiceBehindNat(member)
    ? { ...status, isBehindNat: true }
    : status;
}
