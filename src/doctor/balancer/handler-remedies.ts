import { dirname, isAbsolute } from "node:path";
import { getPathKind } from "../../system/paths.ts";
import { toAbsolutePath } from "../../system/working-directory.ts";
import { quotePath, type RemediationStep } from "../finding.ts";
import { readHandlerSources } from "../handlers/handlers.ts";
import type { ConfigSource } from "./config-sources.ts";
import type { ProxyCheckContext } from "./proxy-inspection.ts";
import type { ProxyTaskContext } from "./proxy-task-context.ts";

type ProxyRemedies = Pick<ProxyCheckContext, "emptyRemedy" | "reloadRemedy" | "startRemedy">;

/** Matches a call of reload-haproxy.sh whose argument needs no expansion. */
const reloadCallPattern = /^[^#\n]*reload-haproxy\.sh["']?[ \t]+["']?([\w./-]+)["']?(?:[\s;]|$)/m;

/**
 * Returns the advice for a proxy that gossipd does not manage itself. The script of `handler`, if there
 * is one, overwrites manual edits and depends on how HAProxy was started.
 */
export function createProxyRemedies(
  source: ConfigSource,
  { cwd, handlerEnv }: Pick<ProxyTaskContext, "cwd" | "handlerEnv">,
  handler: string | undefined,
): ProxyRemedies {
  const scripts = handler === undefined ? [] : readHandlerSources(handler, cwd);
  const socket = handlerEnv.HAPROXY_MASTER_SOCKET ?? findReloadSocket(scripts, source);
  const reloadRemedy = formatReloadRemedy(socket, handlerEnv.HAPROXY_PID_FILE);
  if (handler === undefined) return { reloadRemedy };
  const emptyRemedy: RemediationStep = (gossipd) =>
    `check that the servers are alive and ready (${gossipd("members")}), and that the handler has succeeded (${gossipd("handlers log")})`;
  const startRemedy = formatStartRemedy(source, socket, handlerEnv.HAPROXY_PID_FILE);
  return { emptyRemedy, reloadRemedy, startRemedy };
}

/**
 * Returns the socket that a script passes to reload-haproxy.sh. The script's working directory is
 * unknown, so a relative path counts only if HAProxy has left a socket there beside its config.
 */
function findReloadSocket(
  scripts: readonly string[],
  { directory, file }: ConfigSource,
): string | undefined {
  const [path] = scripts.flatMap((text) => reloadCallPattern.exec(text)?.[1] ?? []);
  if (path === undefined || isAbsolute(path)) return path;
  const besideConfig = toAbsolutePath(path, directory ?? dirname(file));
  return getPathKind(besideConfig) === "other" ? besideConfig : undefined;
}

function formatStartRemedy(
  { directory, file }: ConfigSource,
  socket: string | undefined,
  pidFile: string | undefined,
): readonly string[] {
  const master = socket === undefined ? "SOCKET" : quotePath(socket);
  const pid = pidFile === undefined ? "" : ` -p ${quotePath(pidFile)}`;
  const command = `haproxy -W -D -f ${quotePath(directory ?? file)} -S ${master},mode,600${pid}`;
  return [
    `start HAProxy in the same way as before, so that the handler can reload it; for example: ${command}`,
    ...(socket === undefined
      ? ["replace SOCKET with the master socket that the handler uses"]
      : []),
    "if systemd manages this HAProxy, run instead: systemctl start haproxy",
  ];
}

function formatReloadRemedy(socket: string | undefined, pidFile: string | undefined): string {
  if (socket !== undefined) return `echo reload | socat - ${quotePath(socket)}`;
  if (pidFile !== undefined) return `kill -USR2 $(cat ${quotePath(pidFile)})`;
  return "send SIGUSR2 to the master process of this HAProxy or, if systemd manages it, run: systemctl reload haproxy";
}
