import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findFreePort } from "#kit/loopback.js";
import { ManagedProcess } from "#kit/program.js";

/** The address and file paths of a test nginx. */
export interface NginxPlace {
  readonly ip: string;
  readonly port: number;
  /** Port of the location that reports which config generation is serving. */
  readonly generationPort: number;
  /** Temporary directory of this instance. */
  readonly folder: string;
  readonly config: string;
  readonly pidFile: string;
}

export interface NginxOptions {
  readonly ip: string;
  /** Renders the config file. Defaults to {@link recommendedNginxConfig}. */
  readonly text?: (place: NginxPlace) => string;
  /** See {@link Program}. */
  readonly within?: readonly string[];
}

/** An nginx process with its own ports and temporary directory. */
export class Nginx {
  readonly place: NginxPlace;
  readonly #options: NginxOptions;
  #child: ManagedProcess | undefined;

  private constructor(options: NginxOptions, place: NginxPlace) {
    this.#options = options;
    this.place = place;
  }

  /** Writes the config, starts nginx and waits until it is running. */
  static async start(options: NginxOptions): Promise<Nginx> {
    const nginx = await Nginx.prepare(options);
    await nginx.run();
    return nginx;
  }

  /** Writes the config without starting nginx. */
  static async prepare(options: NginxOptions): Promise<Nginx> {
    const { ip, text = recommendedNginx } = options;
    const folder = mkdtempSync(join(tmpdir(), "gossipd-nginx-"));
    const place = {
      ip,
      port: await findFreePort(ip),
      generationPort: await findFreePort(ip),
      folder,
      config: join(folder, "nginx.conf"),
      pidFile: join(folder, "nginx.pid"),
    };
    writeFileSync(place.config, text(place));
    return new Nginx(options, place);
  }

  /** Starts nginx with the config that is currently on disk. */
  async run(): Promise<void> {
    const { config, folder, pidFile } = this.place;
    const child = new ManagedProcess(
      "nginx",
      ["nginx", "-p", folder, "-c", config, "-e", join(folder, "error.log"), "-g", "daemon off;"],
      { within: this.#options.within ?? [], env: { PATH: `${process.env.PATH}:/usr/sbin:/sbin` } },
    );
    this.#child = child;
    await child.waitFor("runs", () => existsSync(pidFile));
  }

  get target(): { readonly host: string; readonly port: number } {
    return { host: this.place.ip, port: this.place.port };
  }

  /** The master process. */
  get child(): ManagedProcess {
    if (this.#child === undefined) throw new Error("nginx was not started");
    return this.#child;
  }

  /** Contents of the error log. */
  get log(): string {
    const file = join(this.place.folder, "error.log");
    return existsSync(file) ? readFileSync(file, "utf8") : "";
  }

  async end(): Promise<void> {
    await this.#child?.stop(3_000);
    rmSync(this.place.folder, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Returns the recommended nginx config, with a managed block for one pool, `web`. */
export function recommendedNginx({ ip, port, folder, pidFile }: NginxPlace): string {
  return `pid ${pidFile};
worker_processes 2;
worker_shutdown_timeout 30s;
error_log ${folder}/error.log notice;
events { worker_connections 1024; }
http {
    access_log off;
    client_body_temp_path ${folder}/body;
    proxy_temp_path ${folder}/proxy;
    fastcgi_temp_path ${folder}/fastcgi;
    uwsgi_temp_path ${folder}/uwsgi;
    scgi_temp_path ${folder}/scgi;
    upstream web {
        zone web 256k;
        # gossipd begin web
        server 127.0.0.1:9 down;
        # gossipd end web
        keepalive 32;
    }
    server {
        listen ${ip}:${port};
        location / {
            proxy_pass http://web;
            proxy_http_version 1.1;
            proxy_set_header Connection "";
            proxy_connect_timeout 1s;
            proxy_next_upstream error timeout;
            proxy_next_upstream_tries 2;
        }
    }
}
`;
}
