import { OperatorError } from "../../base/errors.js";
import { numberIn, parseObject } from "../../base/json-object.js";
import { lateModule } from "../../base/late-module.js";
import type { Member } from "../../base/member.js";
import type { Bytes } from "../../base/units.js";
import type { Found } from "../../doctor/finding.js";
import { type PortState, type Reach, type ReachAnswer, reachQuery } from "../../observe/reach.js";
import type { ApplicationState, Setup } from "../../observe/setup.js";
import type { Keyring } from "../../wire/keyring.js";
import { decodeText, encodeText } from "../../wire/text.js";
import { probeLate } from "../net/path-check.js";
import { type Insight, type Responder, roomFor } from "./insight.js";

/** What an agent knows that asks and is asked how members are reached. */
export interface DoctorParts extends Responder {
  readonly members: () => readonly Member[];
  readonly keyring: Keyring | undefined;
  readonly setup: () => Setup;
  /** How the application of the agent fares, if it has one. */
  readonly application: () => ApplicationState | undefined;
}

/** The agent answers at most so many questions at a time, since every member of the cluster may ask. */
const maxAnswering = 4;

/** A report has at most so many faults; one answer has room for a few of them. */
const maxFaults = 64;

/** An agent that asks for the rest of a report gets the rest of the same report. */
const reportAge = 2_000;

/** A question is small; what is longer is none. */
const maxQuestionBytes = 1_024;

/**
 * What `gossipd doctor` asks of its agent, and that of others: pings to the addresses of members, and
 * whether ports of this machine are open. The code for it is loaded with the first question.
 */
export function answerDoctor({ peers, topics }: Insight, parts: DoctorParts): void {
  const { application, keyring, members, self, setup } = parts;
  let answering = 0;
  let faults: { readonly at: number; readonly found: Promise<Found> } | undefined;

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
      const answer: ReachAnswer = { now: Date.now(), alive, reach, port: state };
      if (skip === undefined) return encodeText(JSON.stringify(answer));
      return await withApplication(answer, skip, roomFor(from, parts));
    } finally {
      answering -= 1;
    }
  });

  async function reachOf(node: string): Promise<Reach | null> {
    const member = members().find(({ name }) => name === node);
    return member === undefined ? null : (await probeLate(member.address, keyring)).reach;
  }

  async function withApplication(answer: ReachAnswer, skip: number, room: number): Promise<Bytes> {
    const state = application();
    if (state === undefined) return encodeText(JSON.stringify({ ...answer, application: null }));
    const { findingsAbout, packReport } = await lateModule(() => import("./application-report.js"));
    if (faults === undefined || performance.now() - faults.at > reportAge) {
      const own = members().find(({ name }) => name === self);
      faults = { at: performance.now(), found: findingsAbout(state, own?.tags.get("port")) };
    }
    const found = (await faults.found).slice(0, maxFaults);
    return packReport(answer, found, skip, room);
  }
}

async function portState(port: number): Promise<PortState> {
  const { portStateOf, readListeners } = await lateModule(
    () => import("../../system/listeners.js"),
  );
  return portStateOf(await readListeners(), port);
}

/** Reads a `ReachQuestion`; undefined if it is none. `skip`: how many faults of the application the asker has. */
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
  return Number.isInteger(numberIn(value, least, most));
}
