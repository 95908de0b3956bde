import { basename } from "node:path";
import { classifyExit } from "../base/application-exit.js";
import { parseFirstCommand } from "../base/shell-words.js";
import type { ApplicationCheck, ApplicationState } from "../observe/setup.js";
import { getPortState, listProcessTreeListeners } from "../system/listeners.js";
import { asWarning, type Details, Findings, type Found, pathWord } from "./finding.js";
import { firstTextOf } from "./paths.js";
import { configsOf, examineCommand } from "./service.js";

const seeItsLog = "what it said itself is in the log of its container: docker logs, kubectl logs";

/**
 * Checks why a supervised application is not receiving requests: missing prerequisites, an exit, or
 * a mismatch between its listening ports and those that health checks and balancers use. `path` is
 * the application's PATH, and `portTag` is the member's `port` tag.
 */
export async function examineApplication(state: ApplicationState, path: string, portTag?: string) {
  const words = commandWords(state.command);
  const about = `application ${basename(words[0] ?? "?")}`;
  const lacks = new Findings("service", about);
  await examineCommand(words, { path, folder: state.folder }, lacks);
  const own = new Findings("application", about);
  if (state.phase !== "running") return [...lacks.all, ...tellEnd(state, lacks.hasFaults, own)];
  await examineListening(state, readPortTag(portTag), own);
  if (!own.hasFaults) examineChecks(state, own);
  // A missing file is only a warning if the application is healthy without it.
  return [...(own.hasFaults ? lacks.all : lacks.all.map(asWarning)), ...own.all];
}

/** Parses a member's `port` tag. Returns undefined if it is not a valid port. */
export function readPortTag(text: string | undefined): number | undefined {
  const port = /^\d{1,5}$/.test(text ?? "") ? Number(text) : 0;
  return port > 0 && port < 65_536 ? port : undefined;
}

/** Returns the application's argv, unwrapping `sh -c` if present. */
function commandWords(command: readonly string[]): readonly string[] {
  const [program = "", flag = "", script] = command;
  const isShell = /^(sh|bash|dash|ash)$/.test(basename(program)) && /^-\w*c$/.test(flag);
  return isShell && script !== undefined ? parseFirstCommand(script).words : command;
}

function tellEnd(state: ApplicationState, isExplained: boolean, findings: Findings): Found {
  const { lastEnd, nextStart, phase, restarts } = state;
  const ended = lastEnd === null ? "does not run" : `does not run: ${lastEnd}`;
  const often = restarts === 0 ? "" : `, started again ${restarts} times so far`;
  const when = nextStart === null ? "" : ` in ${Math.ceil(nextStart / 1_000)} s`;
  const next = phase === "ended" ? "it is not started again" : `it is started again${when}`;
  const found = `${ended}${often}; ${next}`;
  if (isExplained) return findings.warn(found, { cause: "what it lacks is said above" });
  return findings.fail(found, { cause: causeOfEnd(lastEnd ?? ""), remedy: seeItsLog });
}

function causeOfEnd(lastEnd: string): string | undefined {
  const exit = classifyExit(lastEnd);
  if (exit === "killed") {
    return "it was killed, mostly because it took more memory than it may";
  }
  return exit === "crashed" ? "it crashed" : undefined;
}

async function examineListening(
  state: ApplicationState,
  tag: number | undefined,
  findings: Findings,
) {
  const open = state.pid === null ? undefined : await listProcessTreeListeners(state.pid);
  if (open === undefined) return;
  const wanted = new Map<number, string[]>();
  const want = (port: number, by: string) => wanted.set(port, [...(wanted.get(port) ?? []), by]);
  for (const check of state.checks) {
    const port = checkedPort(check);
    if (port !== undefined && !state.isReady) want(port, `its check ${written(check)}`);
  }
  if (tag !== undefined) want(tag, `the tag port=${tag} of its member`);
  const others = [...new Set(open.map(({ port }) => port))].sort((one, other) => one - other);
  const [other] = others;
  for (const [port, by] of wanted) {
    const { listens } = getPortState(open, port);
    const asks = `${by.join(" and ")} ${by.length === 1 ? "wants" : "want"} ${port}`;
    if (other === undefined) {
      const cause = "it is still starting, hangs, or failed to take its port and went on";
      findings.fail(`runs, but listens on no port; ${asks}`, { cause, remedy: seeItsLog });
    } else if (listens === "no") {
      const found = `listens on port ${others.join(", ")}, but ${asks}`;
      findings.fail(found, explainPort(other, port, state));
    } else if (listens === "loopback") {
      findings.fail(`listens on port ${port} of 127.0.0.1 alone: no balancer reaches it`, {
        remedy: "have it listen on 0.0.0.0, or on the address that its member has",
      });
    }
  }
}

/**
 * Looks for the origin of a wrong port in the command line and in the configuration files that it
 * names.
 */
function explainPort(wrong: number, right: number, state: ApplicationState): Details {
  const words = commandWords(state.command);
  const number = new RegExp(`(?<![\\d.])${wrong}(?![\\d.])`);
  const causes: string[] = [];
  const remedy: string[] = [];
  const word = words.findIndex((one, index) => index > 0 && number.test(one));
  if (word > 0) {
    causes.push(`its command line says ${words.slice(word - 1, word + 1).join(" ")}`);
    remedy.push(`write ${right} there, in place of ${wrong}`);
  }
  for (const config of configsOf(words.slice(1), state.folder)) {
    const lines = firstTextOf(config).split("\n");
    const at = lines.findIndex((line) => /port|listen|bind|addr/i.test(line) && number.test(line));
    if (at < 0) continue;
    causes.push(`line ${at + 1} of ${config} says ${(lines[at] ?? "").trim().slice(0, 60)}`);
    remedy.push(`sed -i '${at + 1}s/${wrong}/${right}/' ${pathWord(config)}`);
  }
  remedy.push(
    state.restart === "always"
      ? `kill ${state.pid}   # it is started again at once`
      : "then start its container again",
    `or, if ${wrong} is right: gossipd tags -set port=${wrong}, and a check of that port`,
  );
  return { cause: causes.join("; ") || undefined, remedy };
}

/** Reports the state of the readiness checks. Called only if no port problem was found. */
function examineChecks(state: ApplicationState, findings: Findings): Found {
  const { checks, complaint, isReady } = state;
  if (isReady) return findings.ok(checks.length === 0 ? "runs" : "runs, and its checks pass");
  const asked = checks.map(written).join(", ");
  if (complaint === null) return findings.skip(`runs, and ${asked || "it"} has not been tried yet`);
  return findings.fail(`runs, but is not ready: ${complaint}`, {
    cause: `it gets no requests before its checks pass: ${asked}`,
    remedy: "see why in the application, or correct the check",
  });
}

/**
 * Formats a check as its flag. The command of an exec check is omitted, because it may contain a
 * password and findings are sent to other members.
 */
function written({ kind, target }: ApplicationCheck): string {
  return kind === "exec" ? "-check-exec" : `-check-${kind} ${target}`;
}

/** Returns the loopback port that a check connects to, if any. */
function checkedPort({ kind, target }: ApplicationCheck): number | undefined {
  const own = /^(?:http:\/\/)?(?:127\.0\.0\.1|localhost|\[::1\]|::1):(\d+)(?:\/|$)/.exec(target);
  return kind === "exec" || own === null ? undefined : Number(own[1]);
}
