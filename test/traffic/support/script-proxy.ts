import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { agentCommands, packageRoot } from "../../support/harness/agent-process.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import type { Host } from "./network.ts";

export type ScriptProxyKind = keyof typeof proxies;

/**
 * Neither proxy checks its servers or retries a request, so every mistimed change loses requests. Both
 * have the samples' idle timeouts.
 */
const proxies = {
  haproxy: {
    head: (ip: string) => `defaults
  mode http
  retries 0
  timeout connect 5s
  timeout client 30s
  timeout server 30s
  timeout http-request 3s
  option idle-close-on-response
listen web
  bind ${ip}:8000
  balance roundrobin
`,
    line: "server $name $address:8080",
    tail: "",
    command: 'haproxy -W -S "$PWD/master" -p pid -f config',
  },
  nginx: {
    head: (ip: string) => `daemon off; pid pid; error_log stderr; events {}
http {
  access_log off;
  client_header_timeout 3s;
  server { listen ${ip}:8000; location / { proxy_pass http://web; proxy_next_upstream off; } }
  upstream web { server 127.0.0.1:1 down;
`,
    line: "server $address:8080 max_fails=0;",
    tail: "}}\n",
    command: 'nginx -p "$PWD" -c config',
  },
};

export type ScriptStyle = keyof typeof styles;

/**
 * The ways in which people keep their list. `add` and `remove` run for each member of an event, and
 * `finish` runs once. `line` is the proxy's server line.
 */
const styles = {
  // The files are named after addresses, so a departure that comes too late removes a successor.
  "one file per server": (line: string) => ({
    add: `echo "${line}" >"servers/$address"`,
    remove: 'rm -f "servers/$address"',
    finish: "",
  }),
  append: (line: string) => ({
    add: `echo "${line}" >>servers/all`,
    remove: 'sed -i "/# $name\\$/d" servers/all',
    finish: "",
  }),
  regenerate: (line: string) => ({
    add: ":",
    remove: ":",
    finish: `'${agentCommands.gossipd.join("' '")}' members -status alive -tag role=web >members || exit
while read -r name address _; do address=\${address%:*}; echo "${line}"; done <members >servers/all`,
  }),
};

/**
 * A proxy whose servers are maintained by a join script and a leave script, as a Serf user would write
 * them. Both return before their reload has finished. A third script only notifies.
 */
export class ScriptProxy {
  readonly directory = createTempDir("scripts");
  readonly style: ScriptStyle;
  readonly target: { readonly host: string; readonly port: number };
  /** The flags that register the scripts with an agent. */
  readonly handlerFlags = [
    `-event-handler=member-join=${this.directory}/add`,
    `-event-handler=member-leave,member-failed=${this.directory}/remove`,
    `-event-handler=cd ${this.directory} && . ./notify`,
  ];
  readonly #process: ManagedProcess;

  constructor(
    kind: ScriptProxyKind,
    { ip, within }: Host,
    style: ScriptStyle = "one file per server",
  ) {
    const { command, head, line, tail } = proxies[kind];
    this.style = style;
    this.target = { host: ip, port: 8000 };
    mkdirSync(join(this.directory, "servers"));
    const { add, finish, remove } = styles[style](`${line} # $name`);
    const createScript = (action: string): string => `#!/bin/sh
cd '${this.directory}' || exit
while read -r name address role _; do
  [ "$role" = web ] || continue
  echo "$(date +%s%3N) $SERF_EVENT $name" >>runs
  . ./fault
  ${action}
done
${finish}
. ./late-fault
cat head servers/* tail >"config.$$" 2>/dev/null
mv "config.$$" config
export HAPROXY_MASTER_SOCKET=$PWD/master HAPROXY_PID_FILE=pid NGINX_PID_FILE=pid
flock lock '${packageRoot}/handlers/${kind}.sh' reload >/dev/null 2>&1 &
`;
    this.#write({
      head: head(ip),
      tail,
      config: head(ip) + tail,
      runs: "",
      fault: "",
      "late-fault": "",
      notify: "",
      "servers/all": "",
      add: createScript(add),
      remove: createScript(remove),
    });
    const options = { cwd: this.directory, within };
    this.#process = new ManagedProcess(kind, ["sh", "-c", `exec ${command}`], options);
  }

  waitUntilStarted(): Promise<void> {
    return this.#process.waitFor("starts", () => existsSync(join(this.directory, "pid")));
  }

  /** Sets a shell command that the scripts run before they handle the member `$name`. */
  setFault(command: string): void {
    this.#write({ fault: command });
  }

  /** Sets a shell command that the scripts run after they have edited their list. */
  setLateFault(command: string): void {
    this.#write({ "late-fault": command });
  }

  /** Sets the shell command of the notifier. */
  setNotifier(command: string): void {
    this.#write({ notify: command });
  }

  /** Returns the sorted names of the servers in the proxy's configuration. */
  listServers(): string[] {
    return (this.#read("config").match(/(?<=# )\S+$/gm) ?? []).toSorted();
  }

  /** Returns the PIDs of the proxy's workers, including the old ones. */
  listWorkers(): string[] {
    return this.#process.childPids;
  }

  /** Returns the Unix times in milliseconds at which a script handled `event` for a member. */
  listRuns(event: string, name: string): number[] {
    const lines = this.#read("runs").split("\n");
    return lines.filter((line) => line.endsWith(` ${event} ${name}`)).map(Number.parseFloat);
  }

  async stop(): Promise<void> {
    await this.#process.stop();
    removeTempDir(this.directory);
  }

  #read(name: string): string {
    return readFileSync(join(this.directory, name), "utf8");
  }

  #write(files: Readonly<Record<string, string>>): void {
    for (const [name, text] of Object.entries(files))
      writeFileSync(join(this.directory, name), text, { mode: 0o755 });
  }
}
