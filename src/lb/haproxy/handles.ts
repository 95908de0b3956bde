import { isAbsolute } from "node:path";
import { ignoreOperatorError } from "../../base/errors.js";
import type { Millis } from "../../base/units.js";
import { parseSocketTable, readSocketTable, tcpStates } from "../../system/socket-table.js";
import { type ProxyHandle, readOwner, readPidFile } from "../process-locator.js";
import { parseBindAddresses } from "./binds.js";
import type { ParsedHaproxyConfig } from "./parsed-config.js";
import { getShowInfoField } from "./responses.js";
import { MasterSocket, RuntimeSocket } from "./sockets.js";

/** The handles that `lb.json` can name. */
export type HaproxyHandleSettings = Readonly<
  Partial<Record<"masterSocket" | "pidFile" | "socket", string | undefined>>
>;

/** A socket that takes longer to report its PID only costs a scan of /proc. */
const timeout: Millis = 500;

/** Returns the sockets and the PID file that exist, each with the PID that it reports. */
export async function readHaproxyHandles(
  settings: HaproxyHandleSettings,
  config: ParsedHaproxyConfig,
  defaultPidFile: string | undefined,
): Promise<readonly ProxyHandle[]> {
  const pidFile = settings.pidFile ?? config.pidFile ?? defaultPidFile;
  const handles = await Promise.all([
    pidFile === undefined ? undefined : readPidFile(pidFile).catch(() => undefined),
    readSocketHandle(
      settings.masterSocket,
      async (path) => (await new MasterSocket(path, timeout).state()).master,
    ),
    readSocketHandle(settings.socket ?? config.statsSocket, async (path) => {
      const [info = ""] = await new RuntimeSocket(path, timeout).send(["show info"]);
      return Number(getShowInfoField(info, "Pid"));
    }),
  ]);
  return handles.filter((handle) => handle !== undefined);
}

/**
 * Returns the owner of the config's runtime socket. If there is no such socket, returns the users
 * who listen on the addresses of its `bind` lines.
 */
export async function listConfiguredUsers(config: ParsedHaproxyConfig): Promise<readonly number[]> {
  const { statsSocket = "" } = config;
  const owner = isAbsolute(statsSocket) ? await readOwner(statsSocket) : undefined;
  if (owner !== undefined) return [owner];
  const addresses = config.binds.flatMap(parseBindAddresses);
  return parseSocketTable((await readSocketTable("self")) ?? "", [tcpStates.listen])
    .filter(({ local }) =>
      addresses.some(({ host, port }) => host === local.ip && port === local.port),
    )
    .map(({ uid }) => uid);
}

async function readSocketHandle(
  path: string | undefined,
  queryPid: (path: string) => Promise<number>,
): Promise<ProxyHandle | undefined> {
  const uid = path === undefined ? undefined : await readOwner(path);
  if (path === undefined || uid === undefined) return undefined;
  return { uid, pid: await queryPid(path).catch(ignoreOperatorError) };
}
