import { createHash, randomBytes } from "node:crypto";
import { request } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

export interface UploadTarget {
  readonly host: string;
  readonly port: number;
}

/** The server's response to an accepted upload, with timings. */
interface Acknowledgement {
  readonly id: string;
  readonly sha256: string;
  /** Address of the database node that stored the upload. */
  readonly storedBy: string;
  /** Send and acknowledgement times (`performance.now()`). */
  readonly sent: number;
  readonly at: number;
}

export interface UploadReport {
  readonly sent: number;
  /** The error of each upload that was not accepted. */
  readonly lost: readonly string[];
  /** Highest latency in ms. */
  readonly slowest: number;
}

/** In ms. */
const uploadTimeout = 20_000;

/** Scheduled uploads are skipped while this many are in flight. */
const maxInFlight = 400;

const pngSignature = Buffer.from("89504e470d0a1a0a", "hex");

/** An open-loop upload generator. Each upload uses its own connection and is never retried. */
export class UploadGenerator {
  readonly #target: UploadTarget;
  readonly #interval: number;
  readonly #abort = new AbortController();
  readonly #acknowledged: Acknowledgement[] = [];
  readonly #lost: string[] = [];
  readonly #inFlight = new Set<Promise<void>>();
  readonly #running: Promise<void>;

  private constructor(target: UploadTarget, rate: number) {
    this.#target = target;
    this.#interval = 1_000 / rate;
    this.#running = this.#run();
  }

  /** `rate` is in uploads per second. */
  static start(target: UploadTarget, rate: number): UploadGenerator {
    return new UploadGenerator(target, rate);
  }

  /**
   * Returns the time of the first acknowledgement for an upload sent at or after `since`,
   * optionally only those stored by `node`. Returns undefined if there is none yet.
   */
  firstAckAt(since: number, node?: string): number | undefined {
    const times = this.#acknowledged
      .filter(({ sent, storedBy }) => sent >= since && (node ?? storedBy) === storedBy)
      .map(({ at }) => at);
    return times.length === 0 ? undefined : Math.min(...times);
  }

  /** Returns the hashes of the acknowledged uploads, by ID. */
  acknowledged(): ReadonlyMap<string, string> {
    return new Map(this.#acknowledged.map(({ id, sha256 }) => [id, sha256]));
  }

  /** Stops sending, waits for the uploads in flight and returns the report. */
  async stop(): Promise<UploadReport> {
    this.#abort.abort();
    await this.#running;
    await Promise.all(this.#inFlight);
    const slowest = Math.max(0, ...this.#acknowledged.map(({ sent, at }) => at - sent));
    const sent = this.#acknowledged.length + this.#lost.length;
    return { sent, lost: this.#lost, slowest };
  }

  async #run(): Promise<void> {
    for (
      let nextSendAt = performance.now();
      !this.#abort.signal.aborted;
      nextSendAt += this.#interval
    ) {
      const pause = Math.max(0, nextSendAt - performance.now());
      await sleep(pause, undefined, { signal: this.#abort.signal }).catch(() => {});
      if (this.#abort.signal.aborted) return;
      if (this.#inFlight.size >= maxInFlight) continue;
      const upload = this.#upload().finally(() => this.#inFlight.delete(upload));
      this.#inFlight.add(upload);
    }
  }

  async #upload(): Promise<void> {
    const body = Buffer.concat([pngSignature, randomBytes(4_096)]);
    const sha256 = createHash("sha256").update(body).digest("hex");
    const sent = performance.now();
    try {
      const { status, text } = await post(this.#target, body);
      if (status !== 201) throw new Error(`status ${status}: ${text.trim()}`);
      const acknowledgement = JSON.parse(text) as Omit<Acknowledgement, "sent" | "at">;
      if (acknowledgement.sha256 !== sha256)
        throw new Error(`the server stored a different hash: ${text}`);
      const { id, storedBy } = acknowledgement;
      this.#acknowledged.push({ id, sha256, storedBy, sent, at: performance.now() });
    } catch (error) {
      this.#lost.push(error instanceof Error ? error.message : String(error));
    }
  }
}

/** Resolves with the complete response. Rejects if it is truncated or the request fails. */
function post(
  { host, port }: UploadTarget,
  body: Buffer,
): Promise<{ readonly status: number; readonly text: string }> {
  return new Promise((resolve, reject) => {
    const headers = { "content-type": "image/png", "content-length": body.length };
    const signal = AbortSignal.timeout(uploadTimeout);
    const options = { host, port, path: "/images", method: "POST", headers, agent: false, signal };
    const upload = request(options, (response) => {
      response.setEncoding("utf8");
      let text = "";
      response.on("data", (chunk: string) => {
        text += chunk;
      });
      response.once("error", reject);
      response.once("end", () => resolve({ status: response.statusCode ?? 0, text }));
    });
    upload.once("error", reject);
    upload.end(body);
  });
}
