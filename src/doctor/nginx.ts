import { readFile } from "node:fs/promises";
import { OperatorError } from "../base/errors.js";
import { findBlocks } from "../lb/file/marker.js";
import { checkNginx } from "../lb/nginx/check.js";
import {
  findInstallation,
  findNginx,
  type Installation,
  nginxProcesses,
} from "../lb/nginx/installation.js";
import { upstreamsOf } from "../lb/nginx/lines.js";
import { Findings, type Found } from "./finding.js";
import type { Inspection, ProxyQuestion } from "./inspection.js";

export async function inspectNginx(
  { checkTimeout: timeout, file, pools, proxy }: ProxyQuestion<"nginx">,
  text: string,
): Promise<Inspection> {
  const start = await findNginx(file, timeout);
  const find = async (binary: string | undefined): Promise<Installation> => {
    const { mainFile, pidFile } = proxy;
    return await findInstallation({ binary, mainFile, pidFile }, file, text, start, timeout);
  };
  return {
    program: start.program,
    check: async (binary) => {
      const { mainFile } = await find(binary);
      await checkNginx({ binary, file, staged: file, mainFile, timeout });
    },
    findPlaces: () => void findBlocks(text, pools, { file }),
    examineRunning: async (binary) => {
      // Why it cannot be found is told by its check.
      const found = await find(binary).catch((thrown: unknown) => thrown);
      if (found instanceof OperatorError) return [];
      return await examineProcess(found as Installation);
    },
    groups: upstreamsOf(text).map(({ name, servers }) => ({
      name,
      servers: servers.map(({ host, line, port, where }) => ({
        ...{ name: `${name}/${where}`, where: `line ${line} of ${file}` },
        ...{ host, port },
      })),
      emptiness: { found: "no server that is not down" },
    })),
  };
}

async function examineProcess({ mainFile, master }: Installation): Promise<Found> {
  const findings = new Findings("proxy-process", "nginx's process");
  const text =
    typeof master === "number" ? `${master}` : await readFile(master, "utf8").catch(() => "");
  const pid = Number(text.trim());
  const found = pid > 0 ? await nginxProcesses(pid) : undefined;
  if (found !== undefined) findings.ok(`it runs, as process ${pid}`);
  else {
    const what =
      text === ""
        ? `there is no pid file ${master}`
        : `process ${text.trim()} of ${master} is none of nginx`;
    findings.fail(`nginx is not running: ${what}`, {
      remedy: `start it: nginx -c ${mainFile}   (or: systemctl start nginx)`,
    });
  }
  return findings.all;
}
