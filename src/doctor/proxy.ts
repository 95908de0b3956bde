import { asOperatorError, catchOperatorError, type OperatorError } from "../base/errors.js";
import { readTextAnyEncoding } from "../system/read-text.js";
import { FindingCollector, type FindingList } from "./finding.js";
import { inspectHaproxy } from "./haproxy.js";
import type { ProxyCheckContext, ProxyInspection } from "./inspection.js";
import { inspectNginx } from "./nginx.js";
import { checkReadableFile } from "./paths.js";
import { findProxyProgram } from "./programs.js";
import { checkServers, type ServerDeps } from "./servers.js";

const proxyKinds = {
  haproxy: {
    inspect: inspectHaproxy,
    title: "HAProxy",
    sample: "handlers/haproxy.cfg",
    group: "backend",
    status: 503,
    validateFlags: "-c -f",
    /**
     * Extracts the line number from a validation error. `fixVerb` introduces that line in the
     * remedy.
     */
    linePattern: /:(\d+)\]/,
    fixVerb: "change",
  },
  nginx: {
    inspect: inspectNginx,
    title: "nginx",
    sample: "handlers/nginx.conf",
    group: "upstream",
    status: 502,
    validateFlags: "-t -c",
    linePattern: /:(\d+)\D*$/,
    fixVerb: "look at",
  },
} as const;

/** Checks a proxy end to end: its executable, config file, process and servers. */
export async function checkProxy(
  context: ProxyCheckContext,
  deps: ServerDeps,
): Promise<FindingList> {
  const { file, path, proxy } = context;
  const { inspect, sample, title } = proxyKinds[proxy.kind];
  const config = new FindingCollector("proxy-config", file);
  const isReadable = checkReadableFile(file, config, sample);
  const text = isReadable ? await readTextAnyEncoding(file) : "";
  const inspection = await inspect(context, text);
  const program = new FindingCollector("proxy-program", title);
  const binaryName = proxy.binary ?? inspection.program ?? proxy.kind;
  const binary = findProxyProgram(binaryName, path, program);
  program.okIfNoProblems(`is at ${binary}`);
  if (!isReadable) return [...program.all, ...config.all];
  if (binary !== undefined) {
    const validationError = await inspection.validateConfig(binary).catch(asOperatorError);
    if (validationError)
      config.fail(
        validationError.message,
        explainValidationError(validationError, binary, text, context),
      );
  }
  checkMarkers(inspection, text, context, config);
  config.okIfNoProblems(`${title} accepts it`);
  const running = await inspection.checkProcess(binary);
  const groups = await checkServerGroups(inspection, context, deps);
  return [...program.all, ...config.all, ...running, ...groups];
}

async function checkServerGroups(
  { groups }: ProxyInspection,
  { emptyCause, file, proxy }: ProxyCheckContext,
  deps: ServerDeps,
): Promise<FindingList> {
  const { group, status, title } = proxyKinds[proxy.kind];
  const targets = groups.flatMap(({ name, servers }) =>
    servers.map((server) => ({
      ...server,
      name: `${name}/${server.name}`,
      location: `line ${server.line} of ${file}`,
    })),
  );
  const results = await checkServers(targets, deps);
  const remaining = [...results];
  const prefix = `${title} answers ${status}, since`;
  const pools = groups.flatMap(({ emptyDescription, name, remedy = [], servers }) => {
    const pool = new FindingCollector("pool", `${group} ${name} of ${file}`);
    const total = servers.length;
    if (total === 0)
      return pool.fail(`${prefix} it has ${emptyDescription}`, { cause: emptyCause, remedy });
    const groupResults = remaining.splice(0, total);
    const up = groupResults.filter(([first]) => first?.result === "ok").length;
    const untried =
      groupResults.length < total ? `; ${total - groupResults.length} were not tried` : "";
    if (up > 0) return pool.ok(`${up} of ${total} servers accept connections${untried}`);
    if (untried) return pool.skip(`the file has too many servers to try all${untried}`);
    const failures = groupResults.map((findings) =>
      findings.find(({ result }) => result === "fail"),
    );
    const cause = [...new Set(failures.flatMap((failure) => failure?.found ?? []))].join("; ");
    return pool.fail(`${prefix} none of its ${total} servers accepts connections`, { cause });
  });
  return [...results.flat(), ...pools];
}

function explainValidationError(
  { code, message }: OperatorError,
  binary: string,
  text: string,
  context: ProxyCheckContext,
) {
  const { file, proxy } = context;
  const { validateFlags, linePattern: named, fixVerb, title } = proxyKinds[proxy.kind];
  const lineNumber = Number(named.exec(message)?.[1]);
  const line = text.split("\n")[lineNumber - 1]?.trim();
  const cause =
    code === "GOSSIPD_ERR_HOST_NOT_FOUND"
      ? "a name that nobody knows keeps HAProxy from starting; write addresses, or: init-addr last,libc,none"
      : `until that is right ${title} starts with nothing, and a running one keeps what it had`;
  const change = line ? [`${fixVerb} line ${lineNumber} of ${file}: ${line.slice(0, 120)}`] : [];
  return {
    cause,
    remedy: [...change, `then: ${binary} ${validateFlags} ${proxy.mainFile || file}`],
  };
}

function checkMarkers(
  inspection: ProxyInspection,
  text: string,
  { pools, proxy }: ProxyCheckContext,
  findings: FindingCollector,
): void {
  const { group } = proxyKinds[proxy.kind];
  const markerError = pools.length > 0 && catchOperatorError(inspection.validateMarkers);
  if (markerError instanceof Error) {
    findings.fail(markerError.message, {
      cause: "without markers gossipd does not know which lines are its own",
      remedy: pools.map(
        (pool) =>
          `add to the ${group}: "# gossipd begin ${pool}" and below it "# gossipd end ${pool}"`,
      ),
    });
  }
  if (pools.length > 0) return;
  const countMarkers = (word: string): number =>
    text.match(new RegExp(`^[ \\t]*# gossipd ${word}\\b`, "gm"))?.length ?? 0;
  const [begins, ends] = [countMarkers("begin"), countMarkers("end")];
  if (begins === ends) return;
  findings.fail(`has ${begins} lines "# gossipd begin" and ${ends} "# gossipd end"`, {
    cause: "the handler refuses to write a file in which it cannot tell its own lines",
    remedy: `put one "# gossipd begin" and below it one "# gossipd end" into the ${group}`,
  });
}
