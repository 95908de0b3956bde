import {
  asOperatorErrorOrRethrow,
  catchOperatorError,
  type OperatorError,
  runIgnoringOperatorError,
} from "../../base/errors.js";
import { pluralize } from "../../base/text/format-text.js";
import { findManagedBlocks, listBlockNames } from "../../lb/blocks/marker.js";
import { servicePoolPrefix } from "../../lb/config/service-pools.js";
import { parseHaproxyErrorLine } from "../../lb/drivers/haproxy/runtime/responses.js";
import { parseNginxErrorLine } from "../../lb/drivers/nginx/error-messages.js";
import { readTextAnyEncoding } from "../../system/read-text.js";
import { isProtectedPath } from "../../system/trust.js";
import { type Finding, FindingCollector } from "../finding.js";
import { checkReadableFile } from "../host/paths.js";
import { findProxyExecutable } from "../host/programs.js";
import { createHaproxyInspector } from "./haproxy.js";
import { createNginxInspector } from "./nginx.js";
import type { ProxyCheckContext, ProxyInspector } from "./proxy-inspection.js";
import { checkServers, type ServerCheckDeps } from "./server-reachability.js";

const proxyKinds = {
  haproxy: {
    inspect: createHaproxyInspector,
    title: "HAProxy",
    sample: "handlers/haproxy.cfg",
    group: "backend",
    status: 503,
    validateFlags: "-c -f",
    parseErrorLine: parseHaproxyErrorLine,
    /** The first word of the suggested fix for a config validation error. */
    fixVerb: "change",
  },
  nginx: {
    inspect: createNginxInspector,
    title: "nginx",
    sample: "handlers/nginx.conf",
    group: "upstream",
    status: 502,
    validateFlags: "-t -c",
    parseErrorLine: parseNginxErrorLine,
    fixVerb: "check",
  },
} as const;

/** Checks a proxy end to end: its executable, config file, process and servers. */
export async function checkProxy(
  context: ProxyCheckContext,
  deps: ServerCheckDeps,
): Promise<readonly Finding[]> {
  const { file, path, proxy } = context;
  const { inspect, sample, title } = proxyKinds[proxy.kind];
  const config = new FindingCollector("proxy-config", file);
  const isReadable = checkReadableFile(file, config, sample);
  const text = isReadable ? await readTextAnyEncoding(file) : "";
  const unprotected = await findUnprotectedInput(context);
  if (unprotected !== undefined) {
    return config.skip(`not checked, because a less privileged user can change ${unprotected}`, {
      cause: `validating the configuration would run that user's choice of program or ${title} modules`,
      remedy: "run gossipd doctor as the agent's user",
    });
  }
  const inspection = await inspect(context, text);
  const program = new FindingCollector("proxy-program", title);
  const binaryName = proxy.binary ?? inspection.program ?? proxy.kind;
  const found = findProxyExecutable(binaryName, path, program);
  // The PATH of an untrusted agent is only diagnosed. The program that runs comes from ours.
  const binary = found && context.untrustedSources !== undefined ? binaryName : found;
  program.okIfNoProblems(`found at ${found}`);
  if (!isReadable) return [...program.all, ...config.all];
  if (binary !== undefined) {
    const validationError = await inspection.validateConfig(binary).catch(asOperatorErrorOrRethrow);
    if (validationError)
      config.fail(
        validationError.message,
        explainValidationError(validationError, binary, text, context),
      );
  }
  checkMarkers(inspection, text, context, config);
  config.okIfNoProblems(`valid ${title} configuration`);
  const running = await inspection.checkProcess(binary);
  const groups = await checkServerGroups(inspection, text, context, deps);
  return [...program.all, ...config.all, ...running, ...groups];
}

/** Returns a path through which an untrusted agent could make doctor run code, if there is one. */
async function findUnprotectedInput({
  untrustedSources = [],
}: ProxyCheckContext): Promise<string | undefined> {
  for (const path of untrustedSources) if (!(await isProtectedPath(path))) return path;
  return undefined;
}

async function checkServerGroups(
  { groups }: ProxyInspector,
  text: string,
  context: ProxyCheckContext,
  deps: ServerCheckDeps,
): Promise<readonly Finding[]> {
  const { emptyCause, file, hasServices, proxy } = context;
  const { group, status, title } = proxyKinds[proxy.kind];
  const isManaged = createManagedLineTest(text, context);
  const targets = groups.flatMap(({ name, servers }) =>
    servers.map((server) => ({
      ...server,
      name: `${name}/${server.name}`,
      location: describeSource(server.line, file, isManaged(server.line)),
      isManaged: isManaged(server.line),
    })),
  );
  const results = await checkServers(targets, deps);
  const remaining = [...results];
  const prefix = `${title} returns ${status} because`;
  const pools = groups.flatMap(({ emptyDescription, name, remedy = [], servers }) => {
    const pool = new FindingCollector("pool", `${group} ${name} of ${file}`);
    const total = servers.length;
    // A service may be empty. The check of its members reports whether that is a problem.
    if (total === 0 && hasServices && name.startsWith(servicePoolPrefix)) return [];
    if (total === 0)
      return pool.fail(`${prefix} it has ${emptyDescription}`, { cause: emptyCause, remedy });
    const groupResults = remaining.splice(0, total);
    const up = groupResults.filter(([first]) => first?.result === "ok").length;
    const untried =
      groupResults.length < total ? `; ${total - groupResults.length} not checked` : "";
    if (up > 0)
      return pool.ok(`${up} of ${pluralize(total, "server")} accepting connections${untried}`);
    if (untried) return pool.skip(`too many servers to check${untried}`);
    const failures = groupResults.map((findings) =>
      findings.find(({ result }) => result === "fail"),
    );
    const cause = [...new Set(failures.flatMap((failure) => failure?.found ?? []))].join("; ");
    return pool.fail(
      `${prefix} ${total === 1 ? "its only server does not accept" : `none of its ${total} servers accepts`} connections`,
      { cause },
    );
  });
  return [...results.flat(), ...pools];
}

/**
 * Returns a test for the numbers of the lines in which an edit would be overwritten. The block of a
 * pool can also have static servers, which lack the trailing comment with a member's name.
 */
function createManagedLineTest(text: string, { isGenerated, pools }: ProxyCheckContext) {
  const blocks =
    runIgnoringOperatorError(() => findManagedBlocks(text, listBlockNames(text))) ?? [];
  return (number: number): boolean =>
    isGenerated === true ||
    blocks.some(({ line, lines, name }) => {
      const content = lines[number - line - 1];
      const mayBeStatic = pools.includes(name) || (name === "" && pools.length > 0);
      return content !== undefined && (!mayBeStatic || content.includes(" # "));
    });
}

/** Names the place that the operator must edit to change a line. */
function describeSource(line: number, file: string, isManaged: boolean): string {
  const location = `line ${line} of ${file}`;
  return isManaged ? `the template or the server options that generate ${location}` : location;
}

function explainValidationError(
  { code, message }: OperatorError,
  binary: string,
  text: string,
  context: ProxyCheckContext,
) {
  const { file, proxy } = context;
  const { validateFlags, parseErrorLine, fixVerb, title } = proxyKinds[proxy.kind];
  const lineNumber = parseErrorLine(message) ?? 0;
  const line = text.split("\n")[lineNumber - 1]?.trim();
  const cause =
    code === "GOSSIPD_ERR_HOST_NOT_FOUND"
      ? 'HAProxy does not start if a host name cannot be resolved; use IP addresses or "init-addr last,libc,none"'
      : `${title} cannot start or reload with an invalid configuration; if it is already running, it continues to use the previous configuration`;
  const source = describeSource(lineNumber, file, createManagedLineTest(text, context)(lineNumber));
  const change = line ? [`${fixVerb} ${source}: ${line.slice(0, 120)}`] : [];
  return {
    cause,
    remedy: [
      ...change,
      `then validate the file: ${binary} ${validateFlags} ${proxy.mainFile || file}`,
    ],
  };
}

function checkMarkers(
  inspection: ProxyInspector,
  text: string,
  { hasServices, isGenerated, pools, proxy }: ProxyCheckContext,
  findings: FindingCollector,
): void {
  const { group } = proxyKinds[proxy.kind];
  const needsPoolBlocks = pools.length > 0 && !isGenerated;
  const markerError = needsPoolBlocks && catchOperatorError(inspection.validateMarkers);
  if (markerError instanceof Error) {
    findings.fail(markerError.message, {
      cause: "gossipd only edits the block between the begin and end markers",
      remedy: pools.map(
        (pool) =>
          `add the lines "# gossipd begin ${pool}" and "# gossipd end ${pool}" to the ${group}`,
      ),
    });
  }
  const needsServiceBlocks = hasServices && !isGenerated;
  const serviceError = needsServiceBlocks && catchOperatorError(inspection.validateServiceBlocks);
  if (serviceError instanceof Error) {
    findings.fail(serviceError.message, {
      cause: "gossipd writes the services and their routes only between these markers",
      remedy: "correct the markers in the file; the balancer retries automatically",
    });
  }
  if (needsPoolBlocks || needsServiceBlocks) return;
  const countMarkers = (word: string): number =>
    text.match(new RegExp(`^[ \\t]*# gossipd ${word}\\b`, "gm"))?.length ?? 0;
  const [begins, ends] = [countMarkers("begin"), countMarkers("end")];
  if (begins === ends) return;
  findings.fail(`unbalanced markers: ${begins} "# gossipd begin" and ${ends} "# gossipd end"`, {
    cause: "the handler does not update a file unless it can identify the managed block",
    remedy: `keep exactly one "# gossipd begin" line, followed by one "# gossipd end" line, in the ${group}`,
  });
}
