// The files of a self-contained installation, which the archive, the Debian package and the image
// share. Under the prefix:
//
//   bin/gossipd                 the launcher, and the only program on the PATH
//   lib/gossipd/node, tini      Node.js and the init
//   lib/gossipd/start.cjs       the entry point
//   lib/gossipd/node_modules    the npm package and its dependencies
//   lib/gossipd/lib             the loader, the shared libraries, BusyBox and dash
//   lib/gossipd/libexec         the shell and the tools for systems without /bin/sh
//   lib/gossipd/licences
//   share                       the man page and the shell completions
//
// The kernel needs the absolute paths of a program's loader and a script's interpreter, so an
// installation works only under the prefix that it was built for.
import { copyFileSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { basename, join } from "node:path";
import { gzipSync } from "node:zlib";
import { writeFile } from "./files.js";
import { checkout, copyNpmPackage } from "./npm-package.js";
import { run } from "./programs.js";
import type { Runtime } from "./runtime.js";

/** The BusyBox commands that handlers can use if there is no /bin/sh. */
const fallbackTools =
  `awk basename cat chmod cmp cp cut date dirname env expr find grep head hostname
  id ln ls mkdir mktemp mv od readlink rm rmdir sed seq sleep sort tail tee timeout touch tr uniq wc
  xargs`.split(/\s+/);

/** Writes to `directory` the files that will be installed under `prefix`. */
export async function createLayout(
  runtime: Runtime,
  directory: string,
  prefix: string,
): Promise<void> {
  const home = join(directory, "lib/gossipd");
  const installedHome = join(prefix, "lib/gossipd");
  copyNpmPackage(home);
  copyFileSync(join(checkout, "docker/image/start.cjs"), join(home, "start.cjs"));
  copyRuntime(runtime, home);
  writeScript("scripts/package/shell/sh", join(home, "libexec/sh"), installedHome);
  writeScript("scripts/package/shell/fallbacks.sh", join(home, "lib/fallbacks.sh"), installedHome);

  // These steps run gossipd where it is now, and with the build machine's C library.
  writeLauncher(directory, home);
  const env = { PATH: `${directory}/bin:/usr/bin:/bin` };
  await run(join(checkout, "docker/image/compile.sh"), [installedHome], { env });
  await writeShellSupport(directory, prefix, env);

  writeLauncher(directory, installedHome);
  const libraries = join(installedHome, "lib");
  const loader = basename(runtime.loader);
  for (const program of [join(home, "node"), join(home, "lib/dash")]) {
    // Unlike RUNPATH, RPATH takes precedence over the application's LD_LIBRARY_PATH.
    const options = ["--force-rpath", "--set-rpath", libraries];
    await run(runtime.patchelf, [
      ...options,
      "--set-interpreter",
      join(libraries, loader),
      program,
    ]);
  }
  // Check that the changed Node.js still runs gossipd, by starting it through the bundled loader.
  const command = [join(home, "node"), join(home, "start.cjs"), "version"];
  await run(join(home, "lib", loader), ["--library-path", join(home, "lib"), ...command], { env });
}

function copyRuntime(runtime: Runtime, home: string): void {
  for (const name of ["lib", "libexec"]) mkdirSync(join(home, name));
  copyFileSync(runtime.node, join(home, "node"));
  copyFileSync(runtime.tini, join(home, "tini"));
  for (const path of [runtime.busybox, runtime.dash, ...runtime.libraries]) {
    copyFileSync(path, join(home, "lib", basename(path)));
  }
  for (const tool of fallbackTools) symlinkSync("../lib/busybox", join(home, "libexec", tool));
  for (const [name, text] of runtime.licences) writeFile(join(home, "licences", name), text);
  copyFileSync(join(checkout, "LICENSE"), join(home, "licences/gossipd"));
  copyFileSync(join(checkout, "dist/bundle/THIRD-PARTY.txt"), join(home, "licences/THIRD-PARTY"));
}

function writeLauncher(directory: string, home: string): void {
  const script = readScript("docker/image/gossipd.sh", home);
  const launcher = script.replace(/^#!.*/, () => `#!${home}/lib/busybox sh`);
  writeFile(join(directory, "bin/gossipd"), launcher, 0o755);
}

function writeScript(source: string, destination: string, home: string): void {
  const script = readScript(source, home);
  writeFile(destination, script, script.startsWith("#!") ? 0o755 : 0o644);
}

function readScript(source: string, home: string): string {
  const script = readFileSync(join(checkout, source), "utf8");
  return script.replaceAll("/usr/local/lib/gossipd", () => home);
}

/** Writes the man page and the completions to where man and each shell look under `prefix`. */
async function writeShellSupport(
  directory: string,
  prefix: string,
  env: NodeJS.ProcessEnv,
): Promise<void> {
  const page = gzipSync(readFileSync(join(checkout, "dist/bundle/gossipd.1")), { level: 9 });
  writeFile(join(directory, "share/man/man1/gossipd.1.gz"), page);
  const completions = {
    bash: "bash-completion/completions/gossipd",
    zsh: `zsh/${prefix === "/usr" ? "vendor-completions" : "site-functions"}/_gossipd`,
    fish: "fish/vendor_completions.d/gossipd.fish",
  };
  for (const [shell, path] of Object.entries(completions)) {
    const script = await run(join(directory, "bin/gossipd"), ["completion", shell], { env });
    writeFile(join(directory, "share", path), script);
  }
}
