import { ignoreOperatorError } from "../base/errors.js";
import { findManagedBlocks } from "../lb/file/marker.js";
import { validateNginxConfig } from "../lb/nginx/config-validation.js";
import { findNginxInstallation, type NginxInstallation } from "../lb/nginx/installation.js";
import { findNginxLaunchInfo } from "../lb/nginx/launch-info.js";
import { findNginxProcesses } from "../lb/nginx/processes.js";
import { requireServicesBlock } from "../lb/nginx/service-block.js";
import { parseUpstreams } from "../lb/nginx/upstreams.js";
import { readTextAnyEncoding } from "../system/read-text.js";
import type { Finding } from "./finding.js";
import { FindingCollector } from "./finding.js";
import type { ProxyCheckContext, ProxyInspector } from "./proxy-inspection.js";

export async function createNginxInspector(
  context: ProxyCheckContext,
  text: string,
): Promise<ProxyInspector> {
  const { checkTimeout: timeout, file, pools, proxy } = context;
  const start = await findNginxLaunchInfo(file, timeout);
  const locateInstallation = (binary?: string) =>
    findNginxInstallation({ ...proxy, binary }, file, text, start, timeout);
  return {
    program: start.program,
    validateConfig: async (binary) => {
      const installation = await locateInstallation(binary);
      await validateNginxConfig({ ...installation, file, staged: file, timeout });
    },
    validateMarkers: () => void findManagedBlocks(text, pools, { file }),
    validateServiceBlocks: () => requireServicesBlock(text, file),
    checkProcess: async (binary) => {
      // Config validation already reports why the installation cannot be found.
      const installation = await locateInstallation(binary).catch(ignoreOperatorError);
      return installation === undefined ? [] : checkNginxProcess(installation);
    },
    groups: parseUpstreams(text).map((upstream) => ({
      ...upstream,
      emptyDescription: "no enabled servers",
    })),
  };
}

async function checkNginxProcess({
  mainFile,
  master,
}: NginxInstallation): Promise<readonly Finding[]> {
  const findings = new FindingCollector("proxy-process", "nginx process");
  const text =
    typeof master === "number" ? `${master}` : await readTextAnyEncoding(master).catch(() => "");
  const pid = Number(text.trim());
  const processes = pid > 0 ? await findNginxProcesses(pid) : undefined;
  if (processes !== undefined) return findings.ok(`running (PID ${pid})`);
  const problem = text
    ? `PID ${text.trim()} (from ${master}) is not an nginx process`
    : `the PID file ${master} does not exist`;
  const remedy = `start nginx: nginx -c ${mainFile}   (or: systemctl start nginx)`;
  return findings.fail(`nginx is not running: ${problem}`, { remedy });
}
