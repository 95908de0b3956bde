import { createTokenVerifier, getClientIp } from "../rpc/listener.ts";
import { isLocalClient, mayBeForwarded } from "../system/network/local-client.ts";
import { HttpError } from "./http-error.ts";
import type { HttpExchange } from "./route.ts";

const bearerChallenge = 'Bearer realm="gossipd"';

/** Makes a browser ask for a user name and a password (RFC 7617). */
const basicChallenge = 'Basic realm="gossipd", charset="UTF-8"';

/** Returns the `WWW-Authenticate` headers of a 401 response to a request with this method. */
export function listChallenges(method: string): readonly string[] {
  return method === "POST" ? [bearerChallenge] : [basicChallenge, bearerChallenge];
}

/**
 * Authorises a read request, whose response can contain event payloads and the output of handlers.
 * Throws `HttpError` unless it has the token or comes from this host. This host is exempt because it
 * can read the same through RPC, and because handlers never receive the token.
 */
export function authorizeReadRequest({ connection, incoming, server }: HttpExchange): void {
  const { socket } = incoming;
  if (connection.isTrusted) return;
  if (!mayBeForwarded(socket, connection.isWildcard) && isLocalClient(socket)) return;
  const localHint = connection.isWildcard
    ? ` On the agent's own host, http://127.0.0.1:${socket.localPort}/ needs no token.`
    : "";
  const verifyToken = createTokenVerifier(server.host.token);
  if (verifyToken === undefined) {
    throw new HttpError(
      403,
      "other hosts can read only /metrics, /healthz and /readyz, because http_token is not set",
      "Set http_token (GOSSIPD_HTTP_TOKEN) on the agent and restart it. A request to a container's " +
        `published port also counts as coming from another host.${localHint}`,
    );
  }
  const { authorization = "" } = incoming.headers;
  const token = parseBearerToken(authorization) ?? parseBasicPassword(authorization);
  if (token !== undefined && verifyToken(token)) return;
  throw new HttpError(
    401,
    token === undefined ? "requests from other hosts require a token" : "invalid token",
    "Enter the agent's http_token as the password, with any user name, or send it in the header " +
      `Authorization: Bearer TOKEN.${localHint}`,
  );
}

/**
 * Authorises a write request to `path` and logs it. Unix socket connections need no token.
 * Otherwise throws `HttpError` if the token is missing or wrong, or if none is configured.
 */
export function authorizeWriteRequest(
  { connection, incoming, server }: HttpExchange,
  path: string,
): void {
  if (!connection.isTrusted) checkWriteToken(incoming.headers.authorization, server.host.token);
  const client = connection.isTrusted ? "unix socket" : getClientIp(incoming.socket);
  server.host.log.info({ client, path }, "http write request");
}

/** A password is not accepted, because a browser also adds it to requests that other sites cause. */
function checkWriteToken(authorization: string | undefined, token: string): void {
  const verifyToken = createTokenVerifier(token);
  if (verifyToken === undefined) {
    throw new HttpError(
      403,
      "write requests over TCP are disabled because http_token is not set",
      "Set http_token in the agent's configuration, or use a Unix socket: -http-addr unix:/PATH.",
    );
  }
  const bearer = parseBearerToken(authorization ?? "");
  if (bearer === undefined) {
    throw new HttpError(
      401,
      "write requests require a token",
      "Send the agent's http_token in the header Authorization: Bearer TOKEN.",
    );
  }
  if (!verifyToken(bearer)) {
    throw new HttpError(401, "invalid token", "The token must match the agent's http_token.");
  }
}

function parseBearerToken(authorization: string): string | undefined {
  return /^bearer +(\S+) *$/i.exec(authorization)?.[1];
}

/** The password follows the first colon, and may contain more. */
function parseBasicPassword(authorization: string): string | undefined {
  const [, credentials = ""] = /^basic +(\S+) *$/i.exec(authorization) ?? [];
  return /^[^:]*:(.*)$/s.exec(Buffer.from(credentials, "base64").toString())?.[1];
}
