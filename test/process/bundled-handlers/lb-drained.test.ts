import { describe, expect, test } from "vitest";
import { Sandbox, shells } from "../../support/handlers/handler-sandbox.ts";

/** Builds a `show stat` row with only the columns that the script reads. */
const statRow = (server: string, inUse: number, status: string): string =>
  ["web", server, "0", "0", String(inUse), ...Array(12).fill(""), status].join(",");

const header = "# pxname,svname,qcur,qmax,scur,smax";
const noWorkers = "# workers\n12 worker 1 0 2d 2.6\n# old workers\n# programs\n";

describe.for(shells)("lb-drained.sh in $name", (shell) => {
  /** Runs the script for `node` with canned responses from HAProxy's sockets. */
  async function queryDrained(node: string, stats: readonly string[], proc = noWorkers) {
    const sandbox = new Sandbox(shell);
    sandbox.write("stat", stats.join("\n"));
    sandbox.write("proc", proc);
    sandbox.writeScript(
      "bin/socat",
      'case $4 in *admin*) cat "$DIR/stat" ;; *) cat "$DIR/proc" ;; esac',
    );
    return await sandbox.run("lb-drained.sh", { DIR: sandbox.dir }, `${node}\n`);
  }

  const expectedLine = (state: string, inUse: number): string =>
    `{"balancer":"haproxy","node":"web1","state":"${state}","inUse":${inUse}}\n`;

  test.for([
    {
      what: "is serving requests",
      stats: [header, statRow("web1", 2, "UP")],
      is: expectedLine("serving", 2),
    },
    {
      what: "is up but idle",
      stats: [header, statRow("web1", 0, "no check")],
      is: expectedLine("serving", 0),
    },
    {
      what: "is in two pools",
      stats: [header, statRow("web1", 1, "MAINT"), statRow("web1", 1, "UP")],
      is: expectedLine("serving", 2),
    },
    {
      what: "is draining",
      stats: [header, statRow("web1", 3, "DRAIN")],
      is: expectedLine("draining", 3),
    },
    {
      what: "has drained",
      stats: [header, statRow("web1", 0, "MAINT")],
      is: expectedLine("out", 0),
    },
    {
      what: "is not in the pool",
      stats: [header, statRow("web10", 5, "UP")],
      is: expectedLine("out", 0),
    },
    {
      what: "is still served by an old worker",
      stats: [header],
      proc: "# workers\n12 worker 1 0 2d 2.6\n# old workers\n11 worker 2 1 3d 2.6\n",
      is: expectedLine("draining", 1),
    },
    { what: "is behind an unreachable proxy", stats: [], is: expectedLine("unknown", 0) },
  ])(
    "responds to the lb-drained query for a node that $what with $is",
    async ({ is, proc, stats }) => {
      expect(await queryDrained("web1", stats, proc)).toEqual({
        status: 0,
        stdout: is,
        stderr: "",
      });
    },
  );

  test("responds with unknown while the master's socket exists but does not respond", async () => {
    const sandbox = new Sandbox(shell);
    sandbox.write("master", "");
    sandbox.writeScript("bin/socat", `case $4 in *admin*) echo '${header}' ;; esac`);
    const { stdout } = await sandbox.run(
      "lb-drained.sh",
      { HAPROXY_MASTER_SOCKET: "master" },
      "web1\n",
    );
    expect(stdout).toBe(expectedLine("unknown", 0));
  });

  test.for([
    { socket: "is left over", env: "Variable not found", state: "out" },
    { socket: "is another master's", env: "HAPROXY_MASTER_CLI=unix@/run/other", state: "out" },
    { socket: "is being reopened", env: "HAPROXY_MASTER_CLI=unix@/run/master", state: "unknown" },
  ])("responds with $state if a refusing master socket $socket", async ({ env, state }) => {
    const sandbox = new Sandbox(shell);
    sandbox.write("master", "");
    sandbox.writeScript(
      "bin/socat",
      `case $* in *master) echo 'E connect(): Connection refused' >&2; exit 1 ;; esac
      case $(cat) in 'show env'*) echo '${env}' ;; *) echo '${header}' ;; esac`,
    );
    const environment = { HAPROXY_MASTER_SOCKET: "master" };
    const { stdout } = await sandbox.run("lb-drained.sh", environment, "web1\n");
    expect(stdout).toBe(expectedLine(state, 0));
  });

  test("exits with 1 and no response for an invalid server name", async () => {
    for (const name of ['web1"', "we b", "$(id)", "a,b"]) {
      expect(await queryDrained(name, [header])).toMatchObject({ status: 1, stdout: "" });
    }
  });
});
