import type { Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { formatHostPort } from "../../base/address.js";
import { OperatorError } from "../../base/errors.js";
import type { Log } from "../../base/log.js";
import { Places } from "../../base/places.js";
import { listenErrorCode, systemCode } from "../../base/system-texts.js";
import { type Bytes, type Instant, type Millis, seconds } from "../../base/units.js";
import { type Asker, answer, type DnsAnswer, type Zone } from "../../dns/answer.js";
import { systemReason } from "../../system/system-errors.js";
import type { Schedule } from "../../system/timers.js";
import { isLoopback } from "./ip-ranges.js";
import { IpTexts } from "./ip-text.js";
import { bindUdp } from "./sockets.js";

/** Answers of an agent; what is asked beyond gets none, or the members' gossip would have to wait. */
const maxPerSecond = 10_000;

/** So long a question may wait for the members to be known: clients ask again after 5 s. */
const patience: Millis = seconds(3);

/** Questions that wait; further ones are told at once that there is no answer. */
const maxWaiting = 256;

const maxConnections = 64;
const idleLimit: Millis = seconds(10);
const maxQuestionBytes = 4_096;

/** What a client by TCP may leave unread before its next question is looked at. */
const maxUnreadBytes = 262_144;

export interface DnsHost {
  readonly log: Log;
  readonly now: () => Instant;
  readonly schedule: Schedule;
  /** What is answered from just now. */
  readonly zone: () => Zone;
  readonly allows: (ip: Bytes) => boolean;
}

export type DnsFigures = Readonly<DnsServer["figures"]>;

/** Takes an answer to where the question came from. */
type Tell = (bytes: Buffer) => void;

/** Answers DNS by UDP and TCP. */
export class DnsServer {
  /** What was answered, for metrics. */
  readonly figures = {
    /** By protocol and rcode, with a blank between. */
    answers: new Map<string, number>(),
    truncated: 0,
    /** Questions without an answer: there were too many, or the asker may not ask. */
    dropped: { limit: 0, stranger: 0 },
  };
  readonly #host: DnsHost;
  readonly #listeners: (UdpSocket | Server)[] = [];
  readonly #connections: Places<Socket>;
  readonly #texts = new IpTexts(false);
  readonly #clients = new Set<Socket>();
  /** What asks again, and what ends the timer, for each question that waits. At most {@link maxWaiting}. */
  readonly #waiting = new Map<() => void, () => void>();
  #second = 0;
  #inSecond = 0;
  #isFlooded = false;

  constructor(host: DnsHost) {
    this.#host = host;
    this.#connections = new Places({
      limit: maxConnections,
      mayGo: () => true,
      end: (socket) => socket.destroy(),
      full: () => host.log.warn({}, "too many dns connections, silent ones are closed"),
    });
  }

  /** Resolves with where it can be asked. Rejects with {@link OperatorError}. */
  async listen({ host, port }: { readonly host: string; readonly port: number }): Promise<string> {
    try {
      const server = createServer({ noDelay: true }, (socket) => this.#serve(socket));
      this.#listeners.push(server);
      await once(server.listen({ host, port, exclusive: true }), "listening");
      const { address, port: bound } = server.address() as AddressInfo;
      const udp = await bindUdp(address, bound);
      this.#listeners.push(udp);
      udp.on("message", (packet, from) => {
        const ip = this.#texts.parse(from.address, from.port)?.ip;
        // To port 0, which a datagram may come from, Node.js refuses to send.
        if (ip === undefined || from.port === 0) return;
        this.#take(packet, ip, from.address, "udp", (bytes) => {
          udp.send(bytes, from.port, from.address, ignore);
        });
      });
      const note = (error: Error): void => {
        this.#host.log.debug({ reason: systemReason(error) }, "dns socket has trouble");
      };
      server.on("error", note);
      udp.on("error", note);
      return formatHostPort(address, bound);
    } catch (error) {
      const hint = systemCode(error) === "EACCES" ? "; ports below 1024 are root's, take 8600" : "";
      const where = formatHostPort(host, port);
      const message = `Error starting DNS listener: listen ${where}: ${systemReason(error)}${hint}`;
      throw new OperatorError(message, { cause: error, code: listenErrorCode(error) });
    }
  }

  /** The members may be known by now. */
  noteChange(): void {
    for (const askAgain of this.#waiting.keys()) askAgain();
  }

  async close(): Promise<void> {
    for (const cancel of this.#waiting.values()) cancel();
    this.#waiting.clear();
    for (const client of this.#clients) client.destroy();
    // One that was never open may throw.
    await Promise.allSettled(
      this.#listeners.map((one) => new Promise<void>((done) => one.close(() => done()))),
    );
  }

  #take(packet: Bytes, address: Bytes, ip: string, protocol: Asker["protocol"], reply: Tell): void {
    const { allows, schedule, zone } = this.#host;
    const isLocal = isLoopback(address);
    if (!isLocal && !allows(address)) {
      this.figures.dropped.stranger += 1;
      return;
    }
    if (this.#isTooMuch()) return;
    const asker: Asker = { ip, protocol, isLocal };
    const ask = (): DnsAnswer | undefined => answer(packet, asker, zone());
    const said = ask();
    if (said === undefined) return;
    const tell = ({ bytes, isTruncated, rcode }: DnsAnswer): void => {
      const key = `${protocol} ${rcode}`;
      this.figures.answers.set(key, (this.figures.answers.get(key) ?? 0) + 1);
      if (isTruncated) this.figures.truncated += 1;
      reply(bytes);
    };
    if (!said.isEarly || this.#waiting.size >= maxWaiting) {
      tell(said);
      return;
    }
    const conclude = (last: DnsAnswer): void => {
      cancel();
      this.#waiting.delete(askAgain);
      tell(last);
    };
    const askAgain = (): void => {
      const again = ask();
      if (again?.isEarly === false) conclude(again);
    };
    const cancel = schedule(patience, () => conclude(said));
    this.#waiting.set(askAgain, cancel);
  }

  /** Told once for each flood, which ends with a second that has room left. */
  #isTooMuch(): boolean {
    const second = Math.floor(this.#host.now() / 1_000);
    if (second !== this.#second) {
      if (this.#inSecond <= maxPerSecond) this.#isFlooded = false;
      this.#second = second;
      this.#inSecond = 0;
    }
    this.#inSecond += 1;
    if (this.#inSecond <= maxPerSecond) return false;
    this.figures.dropped.limit += 1;
    if (!this.#isFlooded) {
      const facts = { limit: maxPerSecond };
      this.#host.log.warn(facts, "too many dns questions in a second, the rest gets no answer");
    }
    this.#isFlooded = true;
    return true;
  }

  /** Each message has its length in two bytes before it; several may be under way. */
  #serve(socket: Socket): void {
    const from = socket.remoteAddress ?? "";
    const ip = this.#texts.parse(from, 0)?.ip;
    socket.on("error", ignore);
    if (ip === undefined) {
      socket.destroy();
      return;
    }
    this.#clients.add(socket);
    this.#connections.take(socket);
    socket.setTimeout(idleLimit, () => socket.destroy());
    socket.on("close", () => {
      this.#clients.delete(socket);
      this.#connections.leave(socket);
    });
    const reply = (bytes: Buffer): void => {
      const length = Buffer.from([bytes.length >> 8, bytes.length & 255]);
      if (socket.writable) socket.write(Buffer.concat([length, bytes]));
    };
    let rest: Buffer = Buffer.alloc(0);
    const read = (): void => {
      while (rest.length >= 2) {
        const end = 2 + rest.readUInt16BE(0);
        if (end > maxQuestionBytes) socket.destroy();
        if (rest.length < end || socket.destroyed) return;
        if (socket.writableLength > maxUnreadBytes) {
          socket.pause();
          return;
        }
        const packet = rest.subarray(2, end);
        rest = rest.subarray(end);
        this.#take(packet, ip, from, "tcp", reply);
      }
    };
    socket.on("data", (chunk: Buffer) => {
      this.#connections.hear(socket);
      rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
      read();
    });
    socket.on("drain", () => {
      socket.resume();
      read();
    });
  }
}

/** The client may be gone. */
function ignore(): void {}
