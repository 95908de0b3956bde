import { connect } from "node:net";
import type { Millis } from "../base/units.js";
import { codeOf } from "./file/disk.js";
import { type Manner, openConnection, plainly } from "./manner.js";
import type { ProbeQuestion } from "./policy/decision.js";

/** Between two tries of one probe. */
const betweenTries: Millis = 50;

/** `refused`: nobody listens there, which another try at once would not change. */
type Outcome = { readonly mark: string } | "silent" | "refused";

/** More of what a service says of itself is not kept. */
const longestMark = 200;

/**
 * Whether a service answers: a TCP connection, or a status below 500 for a path. One that knows no such
 * path, or wants to know who asks, is well, and so is one that answers by another protocol.
 */
export async function probeService(question: ProbeQuestion, manner?: Manner): Promise<boolean> {
  return (await askService(question, manner)) !== undefined;
}

/** The same, with what tells the service from others: its status and headers; empty if nothing does. */
export async function askService(
  question: ProbeQuestion,
  manner: Manner = plainly,
): Promise<string | undefined> {
  const { ip, port, probe, refusal = false } = question;
  for (let attempt = 1; ; attempt += 1) {
    const outcome =
      probe.path === undefined
        ? await connects(ip, port, probe.timeout)
        : await answersHttp({ ip, port }, manner, probe.path, probe.timeout);
    if (typeof outcome === "object") return outcome.mark.slice(0, longestMark);
    if (refusal && outcome === "silent") return "";
    if (outcome === "refused" || attempt >= probe.tries) return undefined;
    await new Promise((resolve) => setTimeout(resolve, betweenTries));
  }
}

function connects(ip: string, port: number, timeout: Millis): Promise<Outcome> {
  return new Promise((resolve) => {
    const socket = connect({ host: ip, port });
    const end = (outcome: Outcome): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(outcome);
    };
    const timer = setTimeout(() => end("silent"), timeout);
    socket.once("connect", () => end({ mark: "" }));
    socket.once("error", (error) => end(outcomeOf(error)));
  });
}

async function answersHttp(
  service: { readonly ip: string; readonly port: number },
  manner: Manner,
  path: string,
  timeout: Millis,
): Promise<Outcome> {
  const { request } = await import("node:http");
  const connection = openConnection(service, manner);
  return await new Promise((resolve) => {
    const end = (outcome: Outcome): void => {
      clearTimeout(timer);
      connection.end();
      resolve(outcome);
    };
    const timer = setTimeout(() => end("silent"), timeout);
    connection.ready.then(
      (socket) => {
        const headers = { host: "localhost", connection: "close" };
        const asking = request({ path, headers, createConnection: () => socket });
        asking.once("response", ({ headers: said, statusCode = 500 }) => {
          const mark = [statusCode, said.server, said["x-powered-by"], said["content-type"]];
          end(statusCode < 500 ? { mark: mark.filter(Boolean).join(" ") } : "silent");
        });
        asking.on("error", (error) => end(outcomeOf(error)));
        asking.end();
      },
      (error) => end(outcomeOf(error)),
    );
  });
}

function outcomeOf(error: Error): Outcome {
  const code = codeOf(error);
  // What was received is no HTTP; or it wants a certificate, as the proxy has one.
  if (code?.startsWith("HPE_") || /^ERR_SSL_.*ALERT/.test(code ?? "")) return { mark: "" };
  return code === "ECONNREFUSED" ? "refused" : "silent";
}
