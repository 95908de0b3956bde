import { asOperatorError, OperatorError } from "../base/errors.js";
import type { KeyOperation, KeyReport } from "../base/key-report.js";
import type { Bytes, Instant } from "../base/units.js";
import { DecodeError, tryDecode } from "../wire/errors.js";
import { emptyBytes } from "../wire/plain-bytes.js";
import { decodeSerfMessage, encodeSerfMessage } from "../wire/serf-codec.js";
import type { KeyResponse } from "../wire/serf-messages.js";
import type { SerfContext } from "./context.js";
import { plainQuestion } from "./queries.js";

type KeyAnswer = Pick<KeyResponse, "keys" | "message" | "result">;

interface KeyJob {
  readonly operation: KeyOperation;
  /** Ignored for the `list` operation. */
  readonly key: Bytes | undefined;
  readonly done: (report: KeyReport) => void;
}

/** Maximum number of queued operations. Further ones are rejected. */
const maxWaiting = 64;

/** Maximum number of distinct keys in a report, far more than a real cluster has. */
const maxKeys = 1_024;

/** Runs cluster-wide keyring operations, one at a time as in Serf. */
export class Keys {
  readonly #ctx: SerfContext;
  /** Bounded by {@link maxQueuedOperations}. */
  readonly #waiting: KeyJob[] = [];
  #busy = false;

  constructor(ctx: SerfContext) {
    this.#ctx = ctx;
  }

  /** Queues an operation. Throws {@link OperatorError} if the queue is full. */
  ask(now: Instant, job: KeyJob): void {
    if (this.#waiting.length >= maxWaiting) {
      throw new OperatorError(`more than ${maxWaiting} key operations are waiting`);
    }
    this.#waiting.push(job);
    this.#next(now);
  }

  #next(now: Instant): void {
    if (this.#busy) return;
    const job = this.#waiting.shift();
    if (job === undefined) return;
    this.#busy = true;
    askGroup(this.#ctx, now, job, (then, report) => {
      this.#busy = false;
      job.done(report);
      this.#next(then);
    });
  }
}

function askGroup(
  { log, queries, swim }: SerfContext,
  now: Instant,
  { key = emptyBytes, operation }: KeyJob,
  done: (now: Instant, report: KeyReport) => void,
): void {
  /** Holds at most one entry per response, and the number of responses is bounded. */
  const messages = new Map<string, string>();
  const keys = new Map<string, number>();
  const tally = {
    messages,
    keys,
    numNodes: swim.members.activeCount,
    numResponses: 0,
    numErrors: 0,
  };
  const count = (from: string, { keys: held, message, result }: KeyAnswer): void => {
    tally.numResponses += 1;
    if (!result) tally.numErrors += 1;
    else if (message !== "") log.warn({ from, remark: message }, "keys listed with a remark");
    if (!result || message !== "") messages.set(from, message);
    for (const one of new Set(held)) {
      if (keys.has(one) || keys.size < maxKeys) keys.set(one, (keys.get(one) ?? 0) + 1);
    }
  };
  const name = `_serf_${operation}-key${operation === "list" ? "s" : ""}`;
  const question = plainQuestion(name, encodeSerfMessage({ kind: "key-request", key }));
  try {
    const query = queries.start(now, question, {
      handleResponse: (then, from, payload) => {
        count(from, answerIn(payload));
        if (tally.numResponses === tally.numNodes) query.end(then);
      },
      handleDone: (then) => done(then, { ...tally, error: errorOf(tally) }),
    });
  } catch (thrown) {
    done(now, { ...tally, numNodes: 0, error: asOperatorError(thrown).message });
  }
}

/**
 * Decodes a key response. Unlike Serf, it does not include undecodable bytes in the error, because
 * they may contain keys.
 */
function answerIn(payload: Bytes): KeyAnswer {
  const failure = (message: string): KeyAnswer => ({ result: false, message, keys: undefined });
  const answer = tryDecode(decodeSerfMessage, payload);
  if (answer instanceof DecodeError) return failure("Failed to decode key query response");
  return answer.kind === "key-response" ? answer : failure("Invalid key query response type");
}

function errorOf({ numErrors, numNodes, numResponses }: Omit<KeyReport, "error">) {
  if (numErrors > 0) return `${numErrors}/${numNodes} nodes reported failure`;
  if (numResponses !== numNodes) return `${numResponses}/${numNodes} nodes reported success`;
  return undefined;
}
