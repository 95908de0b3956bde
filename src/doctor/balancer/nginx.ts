import { asOperatorErrorOrRethrow, ignoreOperatorError } from "../../base/errors.js";
import { findManagedBlocks } from "../../lb/blocks/marker.js";
import { validateNginxConfig } from "../../lb/drivers/nginx/config-validation.js";
import {
  findNginxInstallation,
  locateNginx,
  type NginxInstallation,
  requireNginxProcesses,
} from "../../lb/drivers/nginx/installation.js";
import { isMemberLine, parseAllServerLines } from "../../lb/drivers/nginx/server-lines.js";
import { requireServicesBlock } from "../../lb/drivers/nginx/service-block.js";
import { parseUpstreams } from "../../lb/drivers/nginx/upstreams.js";
import type { Finding } from "../finding.js";
import { FindingCollector } from "../finding.js";
import type { ProxyCheckContext, ProxyInspector } from "./proxy-inspection.js";

export async function createNginxInspector(
  context: ProxyCheckContext,
  text: string,
): Promise<ProxyInspector> {
  const { checkTimeout: timeout, file, pools, proxy } = context;
  const start = await locateNginx({ ...proxy, file, timeout });
  const locateInstallation = (binary?: string) =>
    findNginxInstallation({ ...proxy, binary, file, timeout }, text, start);
  return {
    program: start.program,
    validateConfig: async (binary) => {
      const installation = await locateInstallation(binary);
      await validateNginxConfig({ ...installation, file, staged: file, timeout });
    },
    validateMarkers: () => void findManagedBlocks(text, pools, { file }),
    validateServiceBlocks: () => requireServicesBlock(text, file),
    selectGeneratedLines: (block) =>
      block.filter((line) => parseAllServerLines([line]).some(isMemberLine)),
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

async function checkNginxProcess(installation: NginxInstallation): Promise<readonly Finding[]> {
  const findings = new FindingCollector("proxy-process", "nginx process");
  const processes = await requireNginxProcesses(installation).catch(asOperatorErrorOrRethrow);
  if (!(processes instanceof Error)) return findings.ok(`running (PID ${processes.master.pid})`);
  const remedy = `start nginx: nginx -c ${installation.mainFile}   (or: systemctl start nginx)`;
  return findings.fail(processes.message, { remedy });
}
