import { networkInterfaces } from "node:os";
import { parseFirstCommand, shellQuoteIfNeeded } from "../base/shell-words.js";
import { type LbConfig, stripPrefixLength } from "../lb/config/config.js";
import type { ClusterView } from "../lb/model.js";
import type { LbStatus } from "../lb/report/status.js";
import { runProgram } from "../lb/run-program.js";
import { parseVipClaim, vipClaimTag } from "../lb/vip-claim.js";
import { getPathKind } from "../system/paths.js";
import { readTextAnyEncoding } from "../system/read-text.js";
import { FindingCollector, type FindingList } from "./finding.js";
import { checkReadableFile } from "./paths.js";
import { findProgram, formatInstallRemedy } from "./programs.js";

/** Checks the prerequisites, status and ownership of the virtual IP. */
export function checkVirtualIp(
  { virtualIp: config }: LbConfig,
  path: string,
  view: ClusterView | undefined,
  status: LbStatus | undefined,
): FindingList {
  if (config === undefined) return [];
  const ip = stripPrefixLength(config);
  const findings = new FindingCollector("virtual-ip", `address ${config.address}`);
  if (findProgram("ip", path) === undefined) {
    findings.fail("there is no program ip to put it on an interface", {
      remedy: "apt-get install iproute2   (or: apk add iproute2, dnf install iproute)",
    });
  }
  const local = status?.virtualIp ?? undefined;
  if (local !== undefined && local.trouble !== null) {
    findings.fail(local.trouble, {
      remedy:
        "run the agent as root or with CAP_NET_ADMIN (a container: --cap-add NET_ADMIN), and see: ip addr",
    });
  }
  if (local !== undefined && local.interface === null) {
    findings.fail(`no interface here has a network with ${ip} in it`, {
      remedy: 'name one: "interface" of virtual_ip, and see: ip addr',
    });
  }
  if (local?.cutOff === true) {
    findings.fail("is not taken here: fewer than half of the members are seen from here", {
      remedy:
        "if those who are missed will not come back: gossipd force-leave NODE, for each of them",
    });
  } else if (local?.state === "unfit" && local.trouble === null) {
    findings.warn(`could not be taken here: ${local.reason}`, { remedy: "gossipd lb status" });
  }
  if (view !== undefined) checkVirtualIpClaims(ip, view, local?.reason, findings);
  return findings.okIfNoProblems(
    local === undefined ? "one member has it" : `${local.holder} has it`,
  );
}

function checkVirtualIpClaims(
  ip: string,
  { members, self }: ClusterView,
  reason: string | undefined,
  findings: FindingCollector,
): void {
  const claims = members.flatMap(({ name, status, tags }) => {
    const claim = status === "alive" ? parseVipClaim(tags.get(vipClaimTag)) : undefined;
    return claim?.address === ip ? [{ name, stand: claim.state }] : [];
  });
  const holders = claims.filter(({ stand }) => stand === "holds" || stand === "yields");
  if (holders.length === 0) {
    findings.fail(`no member has it${reason === undefined ? "" : `: ${reason}`}`, {
      remedy: "gossipd lb status on each balancer says why not",
    });
  }
  if (holders.length > 1) {
    findings.fail(`${holders.map(({ name }) => name).join(" and ")} both say that they have it`, {
      cause: "they cannot hear each other, or it is just moving",
      remedy: "gossipd reachability",
    });
  }
  if (claims.length === 1 && holders[0]?.name === self) {
    findings.warn("nobody else could take it", {
      remedy: `start a second balancer with the same "virtual_ip"`,
    });
  }
}

/** Timeout for `keepalived -t`. */
const validationTimeout = 10_000;

/**
 * Checks a keepalived config for problems that would prevent failover when the local proxy dies.
 */
export async function checkKeepalived(file: string, path: string): Promise<FindingList> {
  const findings = new FindingCollector("keepalived", file);
  if (!checkReadableFile(file, findings, "handlers/lb/keepalived.conf")) return findings.all;
  const text = await readTextAnyEncoding(file);
  await validateKeepalivedConfig(file, path, findings);
  for (const block of parseKeepalivedBlocks(text)) {
    if (/^vrrp_script\b/.test(block.title)) checkVrrpScript(block, file, path, findings);
    if (/^vrrp_instance\b/.test(block.title)) checkVrrpInstance(block, file, findings);
    if (/^(vrrp_)?track_file\b/.test(block.title)) checkTrackFile(block, findings);
  }
  return findings.okIfNoProblems("nothing in it keeps the address from moving");
}

async function validateKeepalivedConfig(
  file: string,
  path: string,
  findings: FindingCollector,
): Promise<void> {
  const program = findProgram("keepalived", path);
  if (program === undefined) {
    const remedy = formatInstallRemedy("keepalived");
    findings.fail("there is no program keepalived on this machine", { remedy });
    return;
  }
  const argv = [program, "-t", "-f", file];
  const { failure, output } = await runProgram(argv, { timeout: validationTimeout });
  if (failure === undefined) return;
  const [line, ...more] = output.split("\n").filter((text) => text.trim() !== "");
  // keepalived still runs the scripts, so this is only a warning.
  if (line !== undefined && more.length === 0 && line.startsWith("SECURITY VIOLATION")) {
    findings.warn("its scripts are run without a look at who may change them", {
      remedy: `add to global_defs of ${file}: script_user root, and in the next line enable_script_security`,
    });
    return;
  }
  findings.fail(`keepalived refuses it: ${failure}`, {
    remedy: argv.map(shellQuoteIfNeeded).join(" "),
  });
}

interface KeepalivedBlock {
  /** The block's header, such as `vrrp_script check_haproxy`. */
  readonly title: string;
  body: string;
  readonly line: number;
}

/** Returns the top-level blocks of a keepalived config. */
function parseKeepalivedBlocks(text: string): readonly KeepalivedBlock[] {
  const blocks: KeepalivedBlock[] = [];
  let depth = 0;
  let current: KeepalivedBlock | undefined;
  for (const [index, rawLine] of text.split("\n").entries()) {
    const code = rawLine.replace(/[#!].*$/, "");
    if (depth === 0 && code.includes("{")) {
      current = { title: code.replace(/\{.*$/, "").trim(), body: code, line: index + 1 };
    } else if (current !== undefined) current.body += `\n${code}`;
    depth += (code.match(/\{/g) ?? []).length - (code.match(/\}/g) ?? []).length;
    if (depth === 0 && current !== undefined) {
      blocks.push(current);
      current = undefined;
    }
  }
  return blocks;
}

function checkVrrpScript(
  block: KeepalivedBlock,
  file: string,
  path: string,
  findings: FindingCollector,
): void {
  const { body, line, title } = block;
  const script = /^\s*script\s+(?:"([^"]*)"|(\S.*))$/m.exec(body);
  const command = script?.[1] ?? script?.[2] ?? "";
  const weight = Number(/^\s*weight\s+(-?\d+)/m.exec(body)?.[1] ?? 0);
  const [program = ""] = parseFirstCommand(command).words;
  const exists = program.includes("/")
    ? getPathKind(program) === "file"
    : findProgram(program, path) !== undefined;
  if (program !== "" && !exists) {
    findings.fail(`${title} runs ${program}, which is not there`, {
      cause: "a check that cannot be run fails always",
      remedy: `install ${program}, or correct the script of ${title} in ${file}`,
    });
  }
  if (weight > 0) {
    findings.fail(`${title} has weight ${weight}: the address never moves when its check fails`, {
      cause:
        "a weight above 0 is added while the check succeeds, and nothing is taken away when it fails",
      remedy: `remove the line "weight ${weight}" below line ${line} of ${file}: without one the failure counts at once`,
    });
  } else if (weight < 0) {
    findings.warn(`${title} has weight ${weight}: the address moves only after 4 to 5 s`, {
      remedy: `remove the line "weight ${weight}" below line ${line} of ${file}: without one it takes 1.5 s`,
    });
  }
  if (/\b(killall|pkill|kill)\s+-0\b/.test(command)) {
    const summary = `${title} asks with kill -0, which takes a zombie and a proxy that hangs for a living one`;
    findings.warn(summary, {
      remedy: `script "/etc/gossipd/check-haproxy.sh" as in handlers/lb/check-haproxy.sh, which asks HAProxy itself`,
    });
  }
}

function checkVrrpInstance(
  { body, title }: KeepalivedBlock,
  file: string,
  findings: FindingCollector,
): void {
  const name = /^\s*interface\s+(\S+)/m.exec(body)?.[1];
  const known = Object.keys(networkInterfaces());
  if (name !== undefined && !known.includes(name)) {
    findings.fail(`${title} uses the interface ${name}, which is not there`, {
      remedy: `change "interface ${name}" in ${file} to one of: ${known.join(", ")}`,
    });
  }
  if (!/\btrack_(script|file|process)\b/.test(body)) {
    findings.fail(`${title} tracks nothing: the address stays when the proxy dies`, {
      remedy: `add to it: track_script { NAME OF A vrrp_script }`,
    });
  }
}

function checkTrackFile({ body, title }: KeepalivedBlock, findings: FindingCollector): void {
  const path = /^\s*file\s+"?([^"\s]+)/m.exec(body)?.[1];
  if (path === undefined || getPathKind(path) === "file") return;
  findings.warn(`${title} reads ${path}, which is not there`, {
    cause: "gossipd makes it when it is named as track_file of its load balancer",
    remedy: `set "track_file": "${path}" in the load balancer's configuration`,
  });
}
