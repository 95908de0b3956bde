import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished, type TestContext } from "vitest";
import { readDocPage, readShellBlock, root } from "../../support/docs/doc-pages.ts";
import { ManagedProcess } from "../../support/harness/managed-process.ts";
import { createTempDir, removeTempDir } from "../../support/harness/temp-dir.ts";
import { docker, gossipdImage } from "../support/engine.ts";
import { ComposeProject } from "../support/project.ts";
import { requireCpuController, requireMemoryController } from "../support/resource-limits.ts";

export interface SiteOptions {
  /** The directory to copy, instead of this tree's docker/site. */
  readonly source?: string;
  /** The gossipd image from which the site's images are built, instead of the one under test. */
  readonly image?: string;
  /** Replaces the placeholder with the test's application, whose workers take this long to shut down. */
  readonly shutdownMillis?: number;
  /** Replaces the placeholder with release.js, as this release. */
  readonly release?: string;
  /** Variables for deploy.sh and Compose. */
  readonly env?: Readonly<Record<string, string>>;
  /** New values for keys of compose.yaml's `x-timeouts`. */
  readonly timeouts?: Readonly<Record<string, string>>;
  /** Further variables of the web service. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Makes further changes before the site starts. */
  readonly prepare?: (site: Site) => unknown;
}

export const checklist = "docs/production.md";

export const hostsGuide = "docs/guides/several-hosts.md";

export const siteDirectory = join(root, "docker/site");

/** The engine may be the developer's own, so the site's port is published only on loopback. */
export const siteAddress = { host: "127.0.0.1", port: 8094 };

/** Returns the release in the command for a rollback, if the output of deploy.sh ends with one. */
export function findUndoTarget(output: string): string | undefined {
  return /^(?:SERVICE=balancer )?\.\/deploy\.sh rollback (\w{12})\n$(?!.)/ms.exec(output)?.[1];
}

/** Returns where each release in the list of a rollback without a name runs, newest first. */
export function parseKeptReleases(output: string): [release: string, place: string][] {
  const entry = /^ {2}(\w{12}), built \d{4}-[\d-]+T[\w:+-]+, (.*)\n.*\.\/deploy\.sh rollback \1$/gm;
  return [...output.matchAll(entry)].map(([, release, place]) => [release, place]);
}

/** A copy of docker/site. */
export class Site {
  readonly project: ComposeProject;

  /** Copies the site, and starts it with the checklist's commands. It is removed after the test. */
  static async start(context: TestContext, options: SiteOptions = {}): Promise<Site> {
    await requireCpuController(context);
    await requireMemoryController(context);
    const directory = createTempDir("production");
    onTestFinished(() => removeTempDir(directory));
    const site = await Site.copy(directory, options);
    const { project } = site;
    onTestFinished(async ({ task }) => {
      if (task.result?.state === "fail") process.stderr.write(await project.logs(20));
      await project.down();
    });
    await project.down();
    await site.removeRollbackImages();
    // An uncached build can take longer than a block of commands may.
    await project.compose("build", "--quiet");
    await project.runCommands(readShellBlock(checklist, "gossipd doctor"));
    return site;
  }

  /** Copies the site to `directory`, and creates its key with the checklist's command. */
  static async copy(directory: string, options: SiteOptions = {}): Promise<Site> {
    const site = new Site(directory, options);
    await site.createKey();
    await options.prepare?.(site);
    return site;
  }

  private constructor(directory: string, options: SiteOptions) {
    const { env, environment = {}, release, shutdownMillis, timeouts = {} } = options;
    const { image = gossipdImage, source = siteDirectory } = options;
    cpSync(source, directory, { recursive: true });
    this.project = new ComposeProject({ stack: "production", directory, file: null, env });
    for (const file of ["balancer/Dockerfile", "web/Dockerfile"])
      this.edit(file, /--from=gossipd/g, `--from=${image}`);
    this.edit("compose.yaml", "8000:8000", `${siteAddress.host}:${siteAddress.port}:8000`);
    // Retries would hide lost requests.
    this.edit("balancer/haproxy.cfg", /retries \d+/, "retries 0");
    for (const [key, value] of Object.entries(timeouts))
      this.edit("compose.yaml", new RegExp(`(${key}: &\\S+) \\S+`), `$1 ${value}`);
    const variables = { ...environment, SHUTDOWN_MILLIS: String(shutdownMillis) };
    for (const [name, value] of Object.entries(variables))
      this.edit(
        "compose.yaml",
        /^ +GOSSIPD_RETRY_JOIN: balancer.*\n/m,
        `$&      ${name}: "${value}"\n`,
      );
    if (shutdownMillis !== undefined)
      this.write("web/server.js", readDocPage("test/docker/production/server.js"));
    if (release !== undefined) {
      this.write("web/server.js", readDocPage("test/docker/production/release.js"));
      this.write("web/release", release);
    }
  }

  /** Writes a new .env. */
  async createKey(): Promise<void> {
    const block = readShellBlock(checklist, "keygen").replace(/^(docker build|cp) .*\n/gm, "");
    await this.project.runCommands(block.replace("gossipd keygen", `${gossipdImage} keygen`));
  }

  /** The tests share a project name, so a rollback would find the images of an earlier test. */
  private async removeRollbackImages(): Promise<void> {
    for (const tag of ["current", "previous"]) {
      const name = `${this.project.name}-web:${tag}`;
      if ((await docker("images", "--quiet", name)) !== "") await docker("rmi", name);
    }
  }

  path(file: string): string {
    return join(this.project.directory, file);
  }

  read(file: string): string {
    return readFileSync(this.path(file), "utf8");
  }

  write(file: string, text: string): void {
    writeFileSync(this.path(file), text);
  }

  append(file: string, text: string): void {
    this.write(file, this.read(file) + text);
  }

  /** Replaces text in one of the site's files. Throws if it is not found. */
  edit(file: string, search: string | RegExp, replacement: string): void {
    const text = this.read(file);
    if (text.replace(search, "") === text) throw new Error(`${file} does not contain ${search}`);
    this.write(file, text.replace(search, replacement));
  }

  /** Starts deploy.sh in its own process group, as an interactive shell would. It skips the watch by default. */
  startDeploy(
    variables: Readonly<Record<string, string>> = {},
    args: readonly string[] = [],
  ): ManagedProcess {
    const { cwd, env } = this.project.shellOptions;
    const options = { cwd, env: { ...env, WATCH_TIME: "0", ...variables }, detached: true };
    const deploy = new ManagedProcess("deploy.sh", ["./deploy.sh", ...args], options);
    onTestFinished(() => deploy.end());
    return deploy;
  }

  async deploy(variables?: Readonly<Record<string, string>>, args?: readonly string[]) {
    const deploy = this.startDeploy(variables, args);
    return { status: await deploy.exited, output: deploy.combinedOutput };
  }

  rollBack(release: string, variables?: Readonly<Record<string, string>>) {
    return this.deploy(variables, ["rollback", release]);
  }

  /** Returns the releases of release.js that respond to several requests. */
  async listReleases(): Promise<string[]> {
    const releases = new Set<string>();
    for (let count = 0; count < 8; count += 1) {
      const response = await fetch(`http://${siteAddress.host}:${siteAddress.port}/`);
      releases.add(await response.text());
    }
    return [...releases].sort();
  }

  /** Returns the log that a deploy has kept of a container. */
  readKeptLog(container: string): string {
    return readFileSync(this.findKeptLog(container), "utf8");
  }

  findKeptLog(container: string): string {
    const directory = this.path("logs");
    const file = readdirSync(directory).find((name) => name.endsWith(`-${container}.log`));
    if (file === undefined) throw new Error(`no log of ${container} was kept`);
    return join(directory, file);
  }
}
