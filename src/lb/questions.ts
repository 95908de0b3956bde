import { parseDuration } from "../base/duration.js";
import { asOperatorError, OperatorError } from "../base/errors.js";
import { getJsonField, parseObject } from "../base/json-object.js";
import type { Bytes, Instant } from "../base/units.js";
import type { DrainAnswer, LbOrder } from "./host.js";
import type { LoadBalancer } from "./load-balancer.js";
import { type Admission, admissions } from "./model.js";
import type { LbStatus, VirtualIpStatus } from "./report/status.js";
import { isHolding } from "./vip-claim.js";

/**
 * Names of the queries that a member with balancers responds to. Responses are JSON lines, so plain
 * Serf handler scripts can send and respond to these queries too.
 */
export const lbQuestions = ["lb-drained", "lb-status", "lb-order"] as const;

/** Maximum response payload. Serf limits a response to 1,024 bytes, including its own envelope. */
const answerBytes = 1_000;

/** One balancer's entry in a response to `lb-status`. */
export interface StatusAnswer {
  readonly balancer: string;
  /**
   * Revision of the version hash algorithm (`v` on the wire), or undefined for the first. Versions
   * from different revisions are not comparable.
   */
  readonly form?: number | undefined;
  /** Versions of the desired and the live state, or null if unknown. */
  readonly version: string | null;
  readonly applied: string | null;
  readonly ok: boolean;
  readonly holds: number;
  readonly reason: string | null;
}

/** The virtual IP entry in a response to `lb-status`. */
interface AddressAnswer {
  /** The address in CIDR notation. */
  readonly address: string;
  readonly holds: boolean;
  readonly state: string;
  /** The holder according to the responding member, or an empty string if there is none. */
  readonly holder: string;
}

/** One JSON line in a response to `lb-drained` or `lb-status`. */
type AnswerLine = DrainAnswer | AddressAnswer | StatusLine;

type StatusLine = Omit<StatusAnswer, "form">;

type Answerer = Pick<LoadBalancer, "drained" | "order" | "status">;

/** Prefix of the response to a command that failed. */
export const orderFailure = "error: ";

/**
 * Returns the response to the query `name`, or undefined if the query is not addressed to a local
 * balancer.
 *
 * The payload is untrusted. Validation errors are returned in the response.
 */
export function answerQuestion(
  balancer: Answerer,
  name: string,
  payload: Bytes,
  now: Instant,
): string | undefined {
  const text = new TextDecoder().decode(payload);
  switch (name) {
    case "lb-drained":
      return drainedLines(balancer.drained(text.trim()));
    case "lb-status":
      return statusLines(balancer.status());
    case "lb-order":
      return carryOut(balancer, text, now);
    default:
      return undefined;
  }
}

/**
 * Order of drain responses. If they do not all fit, the balancers that have finished draining are
 * omitted first.
 */
const urgency = ["serving", "unknown", "draining", "out"] as const;

function drainedLines(answers: readonly DrainAnswer[]): string | undefined {
  return fitting(urgency.flatMap((state) => answers.filter((one) => one.state === state)));
}

function statusLines({ balancers, virtualIp }: LbStatus): string | undefined {
  // List failing balancers first, and truncate the reasons so that every line fits.
  const sorted = balancers.toSorted((one, other) => Number(one.ok) - Number(other.ok));
  const shares = sorted.length + (virtualIp === null ? 0 : 1);
  const room = Math.floor(answerBytes / Math.max(1, shares)) - 200;
  const lines = sorted.map(({ name, version, applied, ok, holds, reason }) => {
    const line: Omit<StatusLine, "reason"> = {
      balancer: name,
      version,
      applied,
      ok,
      holds: holds.length,
    };
    return { ...line, reason: reason && clipped(reason, room) };
  });
  return fitting(virtualIp === null ? lines : [addressLine(virtualIp), ...lines]);
}

function addressLine({ address, holder, state }: VirtualIpStatus): AddressAnswer {
  return { address, holds: isHolding(state), state, holder: clipped(holder ?? "", 130) };
}

function clipped(text: string, length: number): string {
  const room = Math.max(40, length);
  return text.length <= room ? text : `${text.slice(0, room - 3)}...`;
}

/** Serialises as many complete lines as fit in a response. Returns undefined if there are none. */
function fitting(lines: readonly AnswerLine[]): string | undefined {
  let text = "";
  for (const line of lines) {
    const longer = `${text}${JSON.stringify(line)}\n`;
    if (Buffer.byteLength(longer) > answerBytes) break;
    text = longer;
  }
  return text === "" ? undefined : text;
}

function carryOut(balancer: Answerer, text: string, now: Instant): string | undefined {
  try {
    const order = parseOrder(text, now);
    const { balancer: name } = order;
    const known = balancer.status().balancers.some((one) => one.name === name);
    if (name !== undefined && !known) return undefined;
    return clipped(balancer.order(order), answerBytes);
  } catch (thrown) {
    return clipped(`${orderFailure}${asOperatorError(thrown).message}`, answerBytes);
  }
}

/**
 * Wire format of a command. An override's lifetime is sent as a Go duration in `for`, because
 * clocks differ between nodes.
 */
export type SentOrder = LbOrder & { readonly until?: never; readonly for?: string };

/** Returns true if `value` is a valid override: an admin state, or "none" to clear the override. */
export function isOverride(word: unknown): word is Admission | "none" {
  return word === "none" || admissions.some((one) => one === word);
}

/** Parses a {@link WireLbCommand}. Throws OperatorError if it is invalid. */
export function parseOrder(text: string, now: Instant): LbOrder {
  const value = parseObject(text);
  if (value === undefined) throw new OperatorError("an order is an object of JSON");
  return { ...orderOf(value, now), balancer: textField(value, "balancer") };
}

function orderOf(value: Readonly<Record<string, unknown>>, now: Instant): LbOrder {
  const kind = value.kind;
  switch (kind) {
    case "pause":
    case "resume":
    case "apply":
      return { kind };
    case "accept":
      return { kind, pool: textField(value, "pool") };
    case "forgive":
      return { kind, node: nodeField(value) };
    case "prefer":
      return { kind, node: textField(value, "node") };
    case "override": {
      const { admission } = value;
      if (!isOverride(admission)) {
        throw new OperatorError("admission must be ready, drain, out or none");
      }
      const order = { kind, node: nodeField(value), admission } as const;
      const length = textField(value, "for");
      return length === undefined ? order : { ...order, until: now + parseDuration(length) };
    }
    default:
      throw new OperatorError(
        "kind must be accept, apply, forgive, override, pause, prefer or resume",
      );
  }
}

function nodeField(value: Readonly<Record<string, unknown>>): string {
  const node = textField(value, "node");
  if (node === undefined) throw new OperatorError("node is missing");
  return node;
}

function textField(value: Readonly<Record<string, unknown>>, key: string): string | undefined {
  const text = getJsonField(value, key);
  if (text === undefined || (typeof text === "string" && text !== "")) return text;
  throw new OperatorError(`${key} must be a text`);
}

/** Parses a response to `lb-drained`, skipping malformed lines. */
export function parseDrainAnswers(payload: Bytes): DrainAnswer[] {
  return jsonLines(payload).flatMap(({ balancer, node, state: word, inUse }) => {
    const state = urgency.find((one) => one === word);
    if (typeof balancer !== "string" || typeof node !== "string" || state === undefined) return [];
    return [{ balancer, node, state, inUse: Number.isSafeInteger(inUse) ? Number(inUse) : 0 }];
  });
}

/** Parses the balancer entries in a response to `lb-status`, skipping other lines. */
export function parseStatusAnswers(payload: Bytes): StatusAnswer[] {
  return jsonLines(payload).flatMap(({ balancer, version, applied, ok, holds, reason, v }) => {
    if (typeof balancer !== "string" || typeof ok !== "boolean") return [];
    const text = (value: unknown): string | null => (typeof value === "string" ? value : null);
    const count = Number.isSafeInteger(holds) ? Number(holds) : 0;
    const form = Number.isSafeInteger(v) ? Number(v) : undefined;
    const versions = { version: text(version), applied: text(applied) };
    return [{ balancer, form, ...versions, ok, holds: count, reason: text(reason) }];
  });
}

/** Parses the virtual IP entry in a response to `lb-status`. Returns undefined if there is none. */
export function parseAddressAnswer(payload: Bytes): AddressAnswer | undefined {
  for (const { address, holds, state, holder } of jsonLines(payload)) {
    if (typeof address !== "string" || typeof holds !== "boolean") continue;
    const text = (value: unknown): string => (typeof value === "string" ? value : "");
    return { address, holds, state: text(state), holder: text(holder) };
  }
  return undefined;
}

function jsonLines(payload: Bytes): Readonly<Record<string, unknown>>[] {
  const lines = new TextDecoder().decode(payload).split("\n");
  return lines.map(parseObject).filter((value) => value !== undefined);
}
