import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer as createHttp2Server } from "node:http2";
import { createServer, type Socket } from "node:net";
import { createSecureContext, type SecureContext, TLSSocket } from "node:tls";
import { onTestFinished } from "vitest";
import type { Certificate } from "./certificate.ts";

export const originPort = 8080;

/** The port on which every origin answers HAProxy's `agent-check`. */
export const agentCheckPort = 8081;

const proxyV2Signature = "\r\n\r\n\0\r\nQUIT\n";

/**
 * Health check settings for the origins, which share the test's event loop. If the first checks time
 * out, the balancer serves unverified members and then withdraws those that pass last.
 */
export const patientProbe = { timeout: "10s" };

/** The protocol layers of a connection, outermost first, and what was negotiated in them. */
interface Transport {
  readonly layers: readonly string[];
  readonly details: readonly string[];
}

/**
 * The servers behind the proxies. Each one detects the protocol of a connection, and responds with
 * its own name and a description of how it was reached.
 */
export class Origins {
  readonly #secureContext: SecureContext;
  readonly #stops = new Map<string, () => void>();
  readonly #seen = new Set<string>();
  #isStrict = false;

  constructor({ key, cert }: Certificate) {
    this.#secureContext = createSecureContext({ key, cert, sessionIdContext: "origin" });
    onTestFinished(() => {
      for (const name of this.#stops.keys()) this.stop(name);
    });
  }

  async start(name: string, ip: string): Promise<void> {
    const sockets = new Set<Socket>();
    const listen = (port: number, onConnection: (socket: Socket) => void) =>
      createServer((socket) => {
        sockets.add(socket.on("error", () => {}).on("close", () => sockets.delete(socket)));
        onConnection(socket);
      }).listen(port, ip);
    const udp = createSocket("udp4").bind(originPort, ip);
    udp.on("message", (_, { address, port }) => udp.send(`origin=${name} udp\n`, port, address));
    const servers = [
      listen(originPort, (socket) =>
        this.#serve(name, socket, { layers: [], details: [`from=${socket.remoteAddress}`] }),
      ),
      listen(agentCheckPort, (socket) => socket.resume().end("up\n")),
      udp,
    ];
    this.#stops.set(name, () => {
      for (const server of servers) server.close();
      for (const socket of sockets) socket.destroy();
    });
    await Promise.all(servers.map((server) => once(server, "listening")));
  }

  stop(name: string): void {
    this.#stops.get(name)?.();
    this.#stops.delete(name);
  }

  /**
   * From now on, closes connections in any protocol that has not been used so far. Real services
   * speak one protocol, so a health check in another one must not be required to pass. If the proxy
   * has not connected at all, as with `redir`, every protocol is still accepted.
   */
  rejectOtherProtocols(): void {
    this.#isStrict = this.#seen.size > 0;
  }

  #serve(name: string, socket: Socket, outer: Transport): void {
    socket.once("data", (data: Buffer) => {
      const protocol = detectProtocol(data.toString("latin1"));
      const transport = { ...outer, layers: [...outer.layers, protocol] };
      if (this.#isStrict && !this.#seen.has(transport.layers.join())) return void socket.destroy();
      this.#seen.add(transport.layers.join());
      const body = `origin=${[name, ...transport.layers, ...transport.details].join(" ")}\n`;
      switch (protocol) {
        case "proxy-v1":
        case "proxy-v2": {
          const length =
            protocol === "proxy-v1" ? data.indexOf("\n") + 1 : 16 + data.readUInt16BE(14);
          socket.pause().unshift(data.subarray(length));
          this.#serve(name, socket, transport);
          return void socket.resume();
        }
        case "tls":
          socket.pause().unshift(data);
          return this.#serveTls(name, socket, transport);
        case "h2":
          socket.pause().unshift(data);
          return void createHttp2Server((_, response) => response.end(body))
            .on("sessionError", () => {})
            .emit("connection", socket);
        case "memcached":
          // The protocol cannot announce a close, and newer nginx reuses connections by default.
          socket.write(formatResponse(protocol, data, body));
          return this.#serve(name, socket, outer);
        default:
          socket.end(formatResponse(protocol, data, body));
      }
    });
  }

  #serveTls(name: string, socket: Socket, { layers, details }: Transport): void {
    const secure = new TLSSocket(socket, {
      isServer: true,
      secureContext: this.#secureContext,
      ALPNProtocols: ["http/1.1"],
      requestCert: true,
    });
    secure
      .on("error", () => {})
      .once("secure", () => {
        const negotiated = [
          `${secure.getProtocol()}`,
          secure.getCipher().name,
          `sni=${secure.servername}`,
          `alpn=${secure.alpnProtocol}`,
          `client-certificate=${secure.getPeerX509Certificate() !== undefined}`,
        ];
        this.#serve(name, secure, { layers, details: [...details, ...negotiated] });
      });
  }
}

function detectProtocol(start: string) {
  if (start.startsWith("PROXY ")) return "proxy-v1";
  if (start.startsWith(proxyV2Signature)) return "proxy-v2";
  if (start.startsWith("\x16")) return "tls";
  if (start.startsWith("PRI ")) return "h2";
  if (start.startsWith("\x01")) return "fastcgi";
  if (start.startsWith("\0")) return "uwsgi";
  if (start.startsWith("get ")) return "memcached";
  return /^\d+:/.test(start) ? "scgi" : "http";
}

function formatResponse(protocol: string, request: Buffer, body: string): string | Buffer {
  const headersAndBody = `Content-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`;
  const cgiResponse = `Status: 200 OK\r\n${headersAndBody}`;
  switch (protocol) {
    case "fastcgi": {
      const record = (type: number, content: string) =>
        Buffer.from([
          ...[1, type, ...request.subarray(2, 4), content.length >> 8, content.length & 255, 0, 0],
          ...Buffer.from(content),
        ]);
      const [stdout, endRequest] = [6, 3];
      return Buffer.concat([
        record(stdout, cgiResponse),
        record(stdout, ""),
        record(endRequest, "\0".repeat(8)),
      ]);
    }
    case "scgi":
      return cgiResponse;
    case "memcached":
      return `VALUE ${request.toString().slice(4).trim()} 0 ${body.length}\r\n${body}\r\nEND\r\n`;
    default:
      return `HTTP/1.1 200 OK\r\n${headersAndBody}`;
  }
}
