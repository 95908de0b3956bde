import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { HaproxyLayout } from "./haproxy.ts";

/**
 * The baseline setup from Serf tutorials such as the web-load-balancer demo. A handler script per
 * event keeps one file per server in a directory, concatenates them over the live config, and
 * starts a new HAProxy with `-sf`. The HAProxy settings also follow those tutorials.
 */
export class TutorialHandlers {
  readonly #layout: HaproxyLayout;
  readonly #pidsFile: string;

  /** Writes the handler scripts next to the proxy's config. All web servers listen on `port`. */
  constructor(layout: HaproxyLayout, port: number) {
    this.#layout = layout;
    this.#pidsFile = join(layout.directory, "pids");
    mkdirSync(join(layout.directory, "nodes"), { recursive: true });
    writeFileSync(join(layout.directory, "head.cfg"), tutorialConfig(layout));
    for (const [event, action] of [
      ["join", `echo "    server $name $address:${port} check inter 2s fall 3" > nodes/$name`],
      ["gone", "rm -f nodes/$name"],
    ] as const) {
      writeFileSync(this.#scriptPath(event), renderScript(layout, action), { mode: 0o755 });
    }
  }

  /** Command-line flags that register the scripts with the proxy's agent. */
  get handlers(): string[] {
    return [
      `-event-handler=member-join=${this.#scriptPath("join")}`,
      `-event-handler=member-leave,member-failed=${this.#scriptPath("gone")}`,
    ];
  }

  /**
   * Kills the HAProxy processes that the scripts started. They are daemonized, so nothing else
   * stops them.
   */
  stop(): void {
    if (!existsSync(this.#pidsFile)) return;
    for (const pid of new Set(readFileSync(this.#pidsFile, "utf8").split("\n").filter(Boolean))) {
      // The PID may have been reused.
      const { stdout } = spawnSync("cat", [`/proc/${pid}/cmdline`], { encoding: "utf8" });
      if (stdout.includes(this.#layout.directory)) process.kill(Number(pid), "SIGKILL");
    }
  }

  #scriptPath(event: "join" | "gone"): string {
    return join(this.#layout.directory, `member-${event}.sh`);
  }
}

function renderScript({ directory, config, pidFile }: HaproxyLayout, action: string): string {
  return `#!/bin/bash
cd ${directory}
while read -r name address role tags; do
  [ "$role" = web ] || continue
  ${action}
done
cat head.cfg > ${config}
cat nodes/* >> ${config} 2>/dev/null
PATH=$PATH:/usr/sbin haproxy -f ${config} -p ${pidFile} -D -sf $(cat ${pidFile})
cat ${pidFile} >> pids
`;
}

/**
 * Returns the tutorials' HAProxy config, in which health checks take six seconds to detect a
 * failure and requests are not redispatched.
 */
export function tutorialConfig({ ip, port, statsSocket }: HaproxyLayout): string {
  return `global
    maxconn 2000
    stats socket ${statsSocket} mode 600 level admin
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
frontend users
    bind ${ip}:${port}
    default_backend web
backend web
    balance roundrobin
    option httpchk GET /health
`;
}
