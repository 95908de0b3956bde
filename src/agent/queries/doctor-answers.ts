import { OperatorError } from "../../base/errors.js";
import { asNumberInRange, parseObject } from "../../base/json-object.js";
import { lazyImport } from "../../base/late-module.js";
import type { Member } from "../../base/member.js";
import type { Bytes } from "../../base/units.js";
import type { FindingList } from "../../doctor/finding.js";
import {
  type PortState,
  type Reachability,
  type ReachResponse,
  reachQuery,
} from "../../observe/reach.js";
import type { AgentSetup, ApplicationState } from "../../observe/setup.js";
import type { Keyring } from "../../wire/keyring.js";
import { decodeText, encodeText } from "../../wire/text.js";
import { probeLate } from "../net/path-check.js";
import { type Insight, type Responder, roomFor } from "./insight.js";

/** Dependencies for answering the doctor's reachability and application queries. */
export interface DoctorParts extends Responder {
  readonly members: () => readonly Member[];
  readonly keyring: Keyring | undefined;
  readonly setup: () => AgentSetup;
  /** Returns the state of the supervised application, if there is one. */
  readonly application: () => ApplicationState | undefined;
}

/** Maximum number of queries handled concurrently. Any cluster member can send them. */
const maxAnswering = 4;

/** Maximum number of findings in a report. A single response only fits a few. */
const maxFaults = 64;

/** How long a report is cached, so that a requester paging through it sees consistent results. */
const reportAge = 2_000;

/** Valid requests are small. Larger payloads are ignored. */
const maxQuestionBytes = 1_024;

/**
 * Registers the topics and the peer query behind `gossipd doctor`, which ping members and check
 * local ports. The probing code is loaded on first use.
 */
export function answerDoctor({ peers, topics }: Insight, parts: DoctorParts): void {
  const { application, keyring, members, self, setup } = parts;
  let answering = 0;
  let faults: { readonly at: number; readonly found: Promise<FindingList> } | undefined;

  topics.on("setup", setup);
  topics.on("application", () => ({ application: application() ?? null }));
  topics.on("reach", async ({ node }) => {
    if (typeof node !== "string") throw new OperatorError("node is no name");
    return { reach: await reachOf(node) };
  });
  peers.set(reachQuery, async (payload, from) => {
    const question = readQuestion(payload);
    if (question === undefined || answering >= maxAnswering) return undefined;
    answering += 1;
    try {
      const { node, port, skip } = question;
      const [reach, state] = await Promise.all([
        node === undefined ? null : reachOf(node),
        port === undefined ? null : portState(port),
      ]);
      const alive = members().filter(({ status }) => status === "alive").length;
      const answer: ReachResponse = { now: Date.now(), alive, reach, port: state };
      if (skip === undefined) return encodeText(JSON.stringify(answer));
      return await withApplication(answer, skip, roomFor(from, parts));
    } finally {
      answering -= 1;
    }
  });

  async function reachOf(node: string): Promise<Reachability | null> {
    const member = members().find(({ name }) => name === node);
    return member === undefined ? null : (await probeLate(member.address, keyring)).reach;
  }

  async function withApplication(
    answer: ReachResponse,
    skip: number,
    room: number,
  ): Promise<Bytes> {
    const state = application();
    if (state === undefined) return encodeText(JSON.stringify({ ...answer, application: null }));
    const { findingsAbout, packReport } = await lazyImport(() => import("./application-report.js"));
    if (faults === undefined || performance.now() - faults.at > reportAge) {
      const own = members().find(({ name }) => name === self);
      faults = { at: performance.now(), found: findingsAbout(state, own?.tags.get("port")) };
    }
    const found = (await faults.found).slice(0, maxFaults);
    return packReport(answer, found, skip, room);
  }
}

async function portState(port: number): Promise<PortState> {
  const { getPortState, readListeningSockets } = await lazyImport(
    () => import("../../system/listeners.js"),
  );
  return getPortState(await readListeningSockets(), port);
}

/**
 * Parses a `ReachQuestion`, or returns undefined if the payload is invalid. `skip` is the number of
 * application findings that the requester already has.
 */
function readQuestion(payload: Bytes) {
  if (payload.length > maxQuestionBytes) return undefined;
  const value = parseObject(decodeText(payload));
  if (value === undefined) return undefined;
  const { application: skip, node, port } = value;
  if (node !== undefined && typeof node !== "string") return undefined;
  if (port !== undefined && !isIntegerIn(port, 1, 65_535)) return undefined;
  if (skip !== undefined && !isIntegerIn(skip, 0, maxFaults)) return undefined;
  return { node, port, skip };
}

function isIntegerIn(value: unknown, least: number, most: number): value is number {
  return Number.isInteger(asNumberInRange(value, least, most));
}
