import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, chownSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { freshIp } from "../../support/harness/loopback.ts";
import { tempDir } from "../../support/temp-dir.ts";

export const nobody = 65_534;

/** A command prefix that runs a program as `nobody`, with the supplementary group 4242. */
export const asNobody = ["setpriv", `--reuid=${nobody}`, `--regid=${nobody}`, "--groups=4242"];

/** The files of a proxy. Root owns all of them, except for the directory `run`. */
export class ProxyFiles {
  readonly directory = tempDir();
  readonly run = this.path("run");
  readonly ip = freshIp();

  constructor() {
    chmodSync(this.directory, 0o755);
    mkdirSync(this.run);
    chownSync(this.run, nobody, nobody);
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  write(name: string, text: string, mode = 0o644): string {
    writeFileSync(this.path(name), text);
    chmodSync(this.path(name), mode);
    return this.path(name);
  }

  read(name: string): string {
    return readFileSync(this.path(name), "utf8");
  }

  writeHaproxyConfig(global = "", host = this.ip): string {
    const lines = [
      ...["global", "maxconn 20", global],
      ...["defaults", "mode http", "timeout connect 1s", "timeout client 5s", "timeout server 5s"],
      ...["frontend users", `bind ${host}:8000`, "default_backend web"],
      ...["backend web", "# gossipd begin web", "# gossipd end web", ""],
    ];
    return this.write("haproxy.cfg", lines.join("\n"));
  }

  /** Writes `nginx.conf`, and returns the path of the managed file that it includes. */
  writeNginxConfig(): string {
    const kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    this.write(
      "nginx.conf",
      `daemon off; pid ${this.run}/nginx.pid; error_log stderr; events {}
      http {
        access_log off; ${kinds.map((kind) => `${kind}_temp_path ${this.run}/${kind};`).join(" ")}
        upstream web { include web.conf; }
        server { listen ${this.ip}:8000; location / { proxy_pass http://web; } }
      }`,
    );
    return this.write(
      "web.conf",
      "# gossipd begin web\nserver 127.0.0.1:1 down;\n# gossipd end web\n",
    );
  }

  /** Returns a wrapper for `program` that appends its user, groups and environment to `runs`. */
  writeRecorder(program: string): string {
    const runs = this.write("runs", "", 0o666);
    const record = `[ "$1" = -V ] || echo "uid=$(id -u) groups=$(id -G)" $(env) >>${runs}`;
    return this.write("recorder", `#!/bin/sh\n${record}\nexec ${program} "$@"\n`, 0o755);
  }

  /** Returns a command prefix that runs a program in its own root, which shares only `shared`. */
  inOwnRoot(shared = [this.directory]): readonly string[] {
    const script = `set -e; root=$0; mount -t tmpfs -o mode=755 none "$root"
      for path in /usr /etc /dev ${shared.join(" ")}; do
        mkdir -p "$root$path"; mount --rbind "$path" "$root$path"
      done
      for path in /bin /sbin /lib /lib64; do
        if [ -L $path ]; then cp -P $path "$root"; elif [ -d $path ]; then mkdir "$root$path"; mount --bind $path "$root$path"; fi
      done
      cd "$root"; mkdir old; pivot_root . old; cd /; exec "$@"`;
    return ["unshare", "-m", "sh", "-c", script, tempDir()];
  }
}

/** Starts a process group that is killed when the test finishes, and returns its leader's PID. */
export function startProcess(
  [program = "", ...args]: readonly string[],
  env: Readonly<Record<string, string>> = {},
): number {
  const child = spawn(program, args, {
    cwd: "/",
    env: { PATH: `${process.env.PATH}:/usr/sbin`, ...env },
    stdio: "ignore",
    detached: true,
  });
  const exited = once(child, "exit");
  const pid = Number(child.pid);
  onTestFinished(async () => {
    if (child.exitCode === null && child.signalCode === null) process.kill(-pid, "SIGKILL");
    await exited;
  });
  return pid;
}
