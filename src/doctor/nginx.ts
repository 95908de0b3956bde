import { readFile } from "node:fs/promises";
import { ignoreOperatorError } from "../base/errors.js";
import { findBlocks } from "../lb/file/marker.js";
import { validateNginxConfig } from "../lb/nginx/check.js";
import {
  findInstallation,
  findNginxLaunch,
  findNginxProcesses,
  type NginxInstallation,
} from "../lb/nginx/installation.js";
import { parseUpstreams } from "../lb/nginx/lines.js";
import { Findings, type Found } from "./finding.js";
import type { Inspection, ProxyQuestion } from "./inspection.js";

export async function inspectNginx(question: ProxyQuestion, text: string): Promise<Inspection> {
  const { checkTimeout: timeout, file, pools, proxy } = question;
  const start = await findNginxLaunch(file, timeout);
  const find = (binary?: string) =>
    findInstallation({ ...proxy, binary }, file, text, start, timeout);
  return {
    program: start.program,
    check: async (binary) => {
      const { mainFile } = await find(binary);
      await validateNginxConfig({ binary, file, staged: file, mainFile, timeout });
    },
    findPlaces: () => void findBlocks(text, pools, { file }),
    examineRunning: async (binary) => {
      // Config validation already reports why the installation cannot be found.
      const found = await find(binary).catch(ignoreOperatorError);
      return found === undefined ? [] : examineProcess(found);
    },
    groups: parseUpstreams(text).map((one) => ({ ...one, instead: "no server that is not down" })),
  };
}

async function examineProcess({ mainFile, master }: NginxInstallation): Promise<Found> {
  const findings = new Findings("proxy-process", "nginx's process");
  const text =
    typeof master === "number" ? `${master}` : await readFile(master, "utf8").catch(() => "");
  const pid = Number(text.trim());
  const found = pid > 0 ? await findNginxProcesses(pid) : undefined;
  if (found !== undefined) return findings.ok(`it runs, as process ${pid}`);
  const what = text
    ? `process ${text.trim()} of ${master} is none of nginx`
    : `there is no pid file ${master}`;
  const remedy = `start it: nginx -c ${mainFile}   (or: systemctl start nginx)`;
  return findings.fail(`nginx is not running: ${what}`, { remedy });
}
