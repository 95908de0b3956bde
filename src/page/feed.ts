import { errorMessage } from "../base/errors.js";
import type { LbStatus } from "../lb/report/status.js";
import type { MemberInfo, SelfInfo } from "../observe/member-info.js";
import type { HistoryEntryJson } from "../observe/topics.js";
import { nothingKnown, type PageState, withEvent, withMembers, withPast } from "./state.js";

const firstWait = 500;
const longestWait = 5_000;

/**
 * The stream counts as dead after this long without data. The agent sends keep-alive comments more
 * often.
 */
const longestSilence = 45_000;
const longestAnswer = 10_000;

/** RTTs and live proxy state are not sent as events, so the page polls for them. */
const askEvery = 5_000;
/** Clusters with more members than this are polled less often. */
const many = 200;
const askEveryOfMany = 15_000;

/**
 * The page also refreshes shortly after an event, because events and poll responses can arrive out
 * of order.
 */
const confirmAfter = 1_000;

/**
 * A hidden tab closes its stream after this long, because browsers limit connections per origin
 * across all tabs.
 */
const hiddenFor = 60_000;

/** One server-sent event. */
interface StreamEvent {
  /** The event name, or `message` if the server sent none. */
  readonly name: string;
  readonly data: string;
}

/**
 * Keeps the page state in sync with one agent. It opens the event stream, loads a snapshot, and
 * reconnects with backoff whenever the stream ends.
 */
export class PageFeed {
  readonly #draw: (state: PageState) => void;
  #state = nothingKnown;
  #willDraw = false;
  #wait = firstWait;
  /** Start time of the agent process whose event history is loaded. */
  #recordOf: string | undefined;
  #soon: number | undefined;
  #hidden: number | undefined;
  #stream: AbortController | undefined;
  #endPause = (): void => {};

  constructor(draw: (state: PageState) => void) {
    this.#draw = draw;
  }

  async run(): Promise<never> {
    this.#draw(this.#state);
    document.addEventListener("visibilitychange", () => this.#watch());
    addEventListener("online", this.retry);
    this.#watch();
    for (;;) {
      const reason = await this.#once().catch(whyLost);
      clearTimeout(this.#soon);
      this.#soon = undefined;
      await this.#pause(reason);
    }
  }

  /** Reconnects immediately if the page is waiting to retry. */
  readonly retry = (): void => this.#endPause();

  /**
   * Applies a state change and renders at most once per frame, so that a burst of events causes a
   * single render.
   */
  #update(news: Partial<PageState>): void {
    this.#state = { ...this.#state, ...news };
    if (this.#willDraw) return;
    this.#willDraw = true;
    const draw = () => {
      this.#willDraw = false;
      this.#draw(this.#state);
    };
    // `requestAnimationFrame` does not fire in a hidden tab.
    if (document.hidden) setTimeout(draw, 1_000);
    else requestAnimationFrame(draw);
  }

  async #pause(reason: string): Promise<void> {
    const { connection } = this.#state;
    const since = connection.kind === "lost" ? connection.since : Date.now();
    const wait = this.#wait;
    this.#wait = Math.min(longestWait, wait * 1.6);
    this.#update({ connection: { kind: "lost", since, retryAt: Date.now() + wait, reason } });
    await new Promise<void>((resolve) => {
      this.#endPause = resolve;
      // A hidden tab does not reconnect until it becomes visible.
      if (!document.hidden) setTimeout(resolve, wait);
    });
  }

  /** Consumes one event stream until it ends, and returns the reason. */
  async #once(): Promise<string> {
    const stream = new AbortController();
    this.#stream = stream;
    let silence = setTimeout(() => stream.abort(new Error("it does not answer")), longestAnswer);
    try {
      const answer = await fetch("v1/events", { signal: stream.signal, cache: "no-store" });
      if (!answer.ok || answer.body === null) throw await refusalIn(answer);
      const reader = new EventStreamReader();
      const decoder = new TextDecoder();
      const pieces = answer.body.getReader();
      // Events stay buffered in the connection until the snapshot has been loaded.
      await this.#askAll(stream);
      this.#wait = firstWait;
      this.#update({ connection: { kind: "live" } });
      this.#keepAsking(stream).catch((error: unknown) => stream.abort(error));
      for (;;) {
        clearTimeout(silence);
        silence = setTimeout(() => stream.abort(new Error("it fell silent")), longestSilence);
        const { done, value } = await pieces.read();
        if (done) return "it ended the connection";
        for (const { name, data } of reader.read(decoder.decode(value, { stream: true }))) {
          if (name === "reset") return "it has forgotten what happened meanwhile";
          this.#update(withEvent(this.#state, JSON.parse(data)));
          this.#confirmSoon(stream);
        }
      }
    } finally {
      clearTimeout(silence);
      stream.abort();
    }
  }

  #confirmSoon(stream: AbortController): void {
    this.#soon ??= setTimeout(() => {
      this.#soon = undefined;
      this.#ask(stream).catch((error: unknown) => stream.abort(error));
    }, confirmAfter);
  }

  async #keepAsking(stream: AbortController): Promise<void> {
    for (;;) {
      const every = this.#state.members.size > many ? askEveryOfMany : askEvery;
      await new Promise((resolve) => setTimeout(resolve, every));
      if (stream.signal.aborted) return;
      if (!document.hidden) await this.#ask(stream);
    }
  }

  /** Loads the current state and any history entries that the page does not have yet. */
  async #askAll(stream: AbortController): Promise<void> {
    const self = await this.#get<SelfInfo>("v1/self", stream);
    const known = this.#recordOf === self.startedAt ? this.#state.happenings : [];
    const after = known.at(-1)?.seq ?? 0;
    const [past] = await Promise.all([
      this.#get<{ readonly entries: readonly HistoryEntryJson[] }>(
        `v1/chronicle?after=${after}`,
        stream,
      ),
      this.#ask(stream, self),
    ]);
    this.#recordOf = self.startedAt;
    this.#update(withPast(this.#state, after, past.entries));
  }

  /**
   * Fetches the current state. Pass `knownSelf` to reuse a `/v1/self` response that was just
   * fetched.
   */
  async #ask(stream: AbortController, fresh?: SelfInfo): Promise<void> {
    const self = fresh ?? (await this.#get<SelfInfo>("v1/self", stream));
    // The agent was restarted with a different version, so load that version's page.
    if ((this.#state.self ?? self).version !== self.version) location.reload();
    const [members, lb] = await Promise.all([
      this.#get<readonly MemberInfo[]>("v1/members", stream),
      self.balancers.length > 0 ? this.#get<LbStatus>("v1/lb", stream).catch(orNone) : undefined,
    ]);
    this.#update({ self, lb: lb?.balancers.length === 0 ? undefined : lb });
    this.#update(withMembers(this.#state, "all", members));
  }

  async #get<Body>(path: string, { signal }: AbortController): Promise<Body> {
    const within = AbortSignal.any([signal, AbortSignal.timeout(longestAnswer)]);
    const answer = await fetch(path, { signal: within, cache: "no-store" });
    if (!answer.ok) throw await refusalIn(answer);
    // The Date header is truncated to whole seconds, so add half a second.
    const ahead = Date.parse(answer.headers.get("date") ?? "") + 500 - Date.now();
    if (!Number.isNaN(ahead)) this.#update({ clockAhead: Math.abs(ahead) < 3_000 ? 0 : ahead });
    return (await answer.json()) as Body;
  }

  #watch(): void {
    clearTimeout(this.#hidden);
    if (document.hidden) {
      this.#hidden = setTimeout(() => this.#stream?.abort(new Error("nobody looks")), hiddenFor);
    } else {
      this.#wait = firstWait;
      this.retry();
      if (this.#stream?.signal.aborted === false) this.#confirmSoon(this.#stream);
    }
  }
}

class NotFound extends Error {}

/** Swallows a 404, which means that the agent runs no balancer. */
function orNone(error: unknown): undefined {
  if (!(error instanceof NotFound)) throw error;
}

async function refusalIn(answer: Response): Promise<Error> {
  const body: { error?: { message?: string } } | null = await answer.json().catch(() => null);
  const message = body?.error?.message ?? `it answered ${answer.status}`;
  return answer.status === 404 ? new NotFound(message) : new Error(message);
}

/** `fetch` throws a `TypeError` if it cannot connect. */
function whyLost(error: unknown): string {
  return error instanceof TypeError ? "it cannot be reached" : errorMessage(error);
}

/**
 * An incremental parser for server-sent events (HTML standard, section 9.2.6).
 *
 * The built-in `EventSource` is not used because it hides keep-alive comments, the body of an error
 * response, and events whose names have no listener.
 */
export class EventStreamReader {
  /** The last line received, if it is not terminated yet. */
  #rest = "";
  #name = "";
  readonly #data: string[] = [];

  read(text: string): readonly StreamEvent[] {
    const lines = (this.#rest + text).split(/\r\n|\n|\r(?!$)/);
    this.#rest = lines.pop() ?? "";
    const events: StreamEvent[] = [];
    for (const line of lines) {
      const [, field, value = ""] = /^([^:]*):? ?(.*)$/s.exec(line) ?? [];
      if (field === "event") this.#name = value;
      if (field === "data") this.#data.push(value);
      if (line !== "") continue;
      const data = this.#data.splice(0);
      if (data.length > 0) events.push({ name: this.#name || "message", data: data.join("\n") });
      this.#name = "";
    }
    return events;
  }
}
