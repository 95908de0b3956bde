import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { findFreePort } from "../../support/harness/loopback.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";

/** The address and file paths of a test nginx. */
export interface NginxLayout {
  readonly ip: string;
  readonly port: number;
  /** Port of the location that reports which config generation is serving. */
  readonly generationPort: number;
  /** Temporary directory of this instance. */
  readonly directory: string;
  readonly config: string;
  readonly pidFile: string;
}

export interface NginxOptions {
  readonly ip: string;
  /** Renders the config file. Defaults to {@link recommendedNginxConfig}. */
  readonly renderConfig?: (layout: NginxLayout) => string;
  /** See {@link Program}. */
  readonly within?: readonly string[];
}

/** An nginx process with its own ports and temporary directory. */
export class Nginx {
  readonly layout: NginxLayout;
  readonly #options: NginxOptions;
  #child: ManagedProcess | undefined;

  private constructor(options: NginxOptions, layout: NginxLayout) {
    this.#options = options;
    this.layout = layout;
  }

  /** Writes the config, starts nginx and waits until it is running. */
  static async start(options: NginxOptions): Promise<Nginx> {
    const nginx = await Nginx.prepare(options);
    await nginx.run();
    return nginx;
  }

  /** Writes the config without starting nginx. */
  static async prepare(options: NginxOptions): Promise<Nginx> {
    const { ip, renderConfig = recommendedNginxConfig } = options;
    const directory = createTempDir("nginx");
    const layout = {
      ip,
      port: await findFreePort(ip),
      generationPort: await findFreePort(ip),
      directory,
      config: join(directory, "nginx.conf"),
      pidFile: join(directory, "nginx.pid"),
    };
    writeFileSync(layout.config, renderConfig(layout));
    return new Nginx(options, layout);
  }

  /** Starts nginx with the config that is currently on disk. */
  async run(): Promise<void> {
    const { config, directory, pidFile } = this.layout;
    const child = new ManagedProcess(
      "nginx",
      [
        "nginx",
        "-p",
        directory,
        "-c",
        config,
        "-e",
        join(directory, "error.log"),
        "-g",
        "daemon off;",
      ],
      { within: this.#options.within ?? [], env: { PATH: `${process.env.PATH}:/usr/sbin:/sbin` } },
    );
    this.#child = child;
    await child.waitFor("runs", () => existsSync(pidFile));
  }

  get target(): { readonly host: string; readonly port: number } {
    return { host: this.layout.ip, port: this.layout.port };
  }

  /** The master process. */
  get child(): ManagedProcess {
    if (this.#child === undefined) throw new Error("nginx was not started");
    return this.#child;
  }

  /** Contents of the error log. */
  get log(): string {
    const file = join(this.layout.directory, "error.log");
    return existsSync(file) ? readFileSync(file, "utf8") : "";
  }

  async stop(): Promise<void> {
    await this.#child?.stop(3_000);
    removeTempDir(this.layout.directory);
  }
}

/** Returns the recommended nginx config, with a managed block for one pool, `web`. */
export function recommendedNginxConfig({ ip, port, directory, pidFile }: NginxLayout): string {
  return `pid ${pidFile};
worker_processes 2;
error_log ${directory}/error.log notice;
events { worker_connections 1024; }
http {
    access_log off;
    client_body_temp_path ${directory}/body;
    proxy_temp_path ${directory}/proxy;
    fastcgi_temp_path ${directory}/fastcgi;
    uwsgi_temp_path ${directory}/uwsgi;
    scgi_temp_path ${directory}/scgi;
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
