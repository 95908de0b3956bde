import { asOperatorError, catchOperatorError, type OperatorError } from "../base/errors.js";
import { readTextAnyEncoding } from "../files/read-text.js";
import { Findings, type Found } from "./finding.js";
import { inspectHaproxy } from "./haproxy.js";
import type { Inspection, ProxyQuestion } from "./inspection.js";
import { inspectNginx } from "./nginx.js";
import { isReadableFile } from "./paths.js";
import { findProxyProgram } from "./programs.js";
import { examineServers, type ServerDeps } from "./servers.js";

const kinds = {
  haproxy: {
    inspect: inspectHaproxy,
    title: "HAProxy",
    sample: "handlers/haproxy.cfg",
    group: "backend",
    status: 503,
    checker: "-c -f",
    /**
     * Extracts the line number from a validation error. `fixVerb` introduces that line in the
     * remedy.
     */
    line: /:(\d+)\]/,
    mend: "change",
  },
  nginx: {
    inspect: inspectNginx,
    title: "nginx",
    sample: "handlers/nginx.conf",
    group: "upstream",
    status: 502,
    checker: "-t -c",
    line: /:(\d+)\D*$/,
    mend: "look at",
  },
} as const;

/** Checks a proxy end to end: its executable, config file, process and servers. */
export async function examineProxy(question: ProxyQuestion, deps: ServerDeps): Promise<Found> {
  const { file, path, proxy } = question;
  const { inspect, sample, title } = kinds[proxy.kind];
  const config = new Findings("proxy-config", file);
  const isThere = isReadableFile(file, config, sample);
  const text = isThere ? await readTextAnyEncoding(file) : "";
  const inspection = await inspect(question, text);
  const program = new Findings("proxy-program", title);
  const named = proxy.binary ?? inspection.program ?? proxy.kind;
  const binary = findProxyProgram(named, path, program);
  program.orOk(`is at ${binary}`);
  if (!isThere) return [...program.all, ...config.all];
  if (binary !== undefined) {
    const refusal = await inspection.check(binary).catch(asOperatorError);
    if (refusal) config.fail(refusal.message, explainRefusal(refusal, binary, text, question));
  }
  examineMarkers(inspection, text, question, config);
  config.orOk(`${title} accepts it`);
  const running = await inspection.examineRunning(binary);
  const groups = await examineGroups(inspection, question, deps);
  return [...program.all, ...config.all, ...running, ...groups];
}

async function examineGroups(
  { groups }: Inspection,
  { emptyCause, file, proxy }: ProxyQuestion,
  deps: ServerDeps,
): Promise<Found> {
  const { group, status, title } = kinds[proxy.kind];
  const places = groups.flatMap(({ name, servers }) =>
    servers.map((one) => ({
      ...one,
      name: `${name}/${one.name}`,
      where: `line ${one.line} of ${file}`,
    })),
  );
  const examined = await examineServers(places, deps);
  const rest = [...examined];
  const fails = `${title} answers ${status}, since`;
  const pools = groups.flatMap(({ instead, name, remedy = [], servers }) => {
    const pool = new Findings("pool", `${group} ${name} of ${file}`);
    const all = servers.length;
    if (all === 0) return pool.fail(`${fails} it has ${instead}`, { cause: emptyCause, remedy });
    const own = rest.splice(0, all);
    const up = own.filter(([first]) => first?.result === "ok").length;
    const untried = own.length < all ? `; ${all - own.length} were not tried` : "";
    if (up > 0) return pool.ok(`${up} of ${all} servers accept connections${untried}`);
    if (untried) return pool.skip(`the file has too many servers to try all${untried}`);
    const faults = own.map((findings) => findings.find(({ result }) => result === "fail"));
    const cause = [...new Set(faults.flatMap((fault) => fault?.found ?? []))].join("; ");
    return pool.fail(`${fails} none of its ${all} servers accepts connections`, { cause });
  });
  return [...examined.flat(), ...pools];
}

function explainRefusal(
  { code, message: words }: OperatorError,
  binary: string,
  text: string,
  question: ProxyQuestion,
) {
  const { file, proxy } = question;
  const { checker, line: named, mend, title } = kinds[proxy.kind];
  const number = Number(named.exec(words)?.[1]);
  const line = text.split("\n")[number - 1]?.trim();
  const cause =
    code === "GOSSIPD_ERR_HOST_NOT_FOUND"
      ? "a name that nobody knows keeps HAProxy from starting; write addresses, or: init-addr last,libc,none"
      : `until that is right ${title} starts with nothing, and a running one keeps what it had`;
  const change = line ? [`${mend} line ${number} of ${file}: ${line.slice(0, 120)}`] : [];
  return { cause, remedy: [...change, `then: ${binary} ${checker} ${proxy.mainFile || file}`] };
}

function examineMarkers(
  inspection: Inspection,
  text: string,
  { pools, proxy }: ProxyQuestion,
  findings: Findings,
): void {
  const { group } = kinds[proxy.kind];
  const fault = pools.length > 0 && catchOperatorError(inspection.findPlaces);
  if (fault instanceof Error) {
    findings.fail(fault.message, {
      cause: "without markers gossipd does not know which lines are its own",
      remedy: pools.map(
        (pool) =>
          `add to the ${group}: "# gossipd begin ${pool}" and below it "# gossipd end ${pool}"`,
      ),
    });
  }
  if (pools.length > 0) return;
  const count = (word: string): number =>
    text.match(new RegExp(`^[ \\t]*# gossipd ${word}\\b`, "gm"))?.length ?? 0;
  const [begins, ends] = [count("begin"), count("end")];
  if (begins === ends) return;
  findings.fail(`has ${begins} lines "# gossipd begin" and ${ends} "# gossipd end"`, {
    cause: "the handler refuses to write a file in which it cannot tell its own lines",
    remedy: `put one "# gossipd begin" and below it one "# gossipd end" into the ${group}`,
  });
}
