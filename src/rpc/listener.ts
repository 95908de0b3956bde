// What the RPC server and the HTTP server do alike: take an address, and tell who a client is.
import { createHash, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import type { Server, Socket } from "node:net";
import { canonicalIp, formatHostPort } from "../base/address.js";
import { OperatorError } from "../base/errors.js";
import { listenErrorCode, systemFault } from "../base/system-texts.js";

type ServerAddress = { readonly host: string; readonly port: number } | { readonly path: string };

/** Resolves with the port that `server` got, 0 for a Unix socket. Throws OperatorError. */
export async function bind(server: Server, at: ServerAddress): Promise<number> {
  await once(server.listen(at), "listening").catch((cause: unknown) => {
    const name = "path" in at ? `unix ${at.path}` : `tcp ${formatHostPort(at.host, at.port)}`;
    throw new OperatorError(`listen ${name}: bind: ${systemFault(cause)}`, {
      cause,
      code: listenErrorCode(cause),
    });
  });
  const bound = server.address();
  return typeof bound === "object" && bound !== null ? bound.port : 0;
}

export function clientIp({ remoteAddress = "" }: Socket): string {
  return canonicalIp(remoteAddress) ?? remoteAddress;
}

/** Compares digests, so that the time it takes tells nothing about the token. An empty token is none. */
export function tokenCheck(token: string): ((text: string) => boolean) | undefined {
  if (token === "") return undefined;
  const digest = (text: string): Buffer => createHash("sha256").update(text).digest();
  const right = digest(token);
  return (text) => timingSafeEqual(digest(text), right);
}
