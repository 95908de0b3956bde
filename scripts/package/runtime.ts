// Collects the third-party programs and libraries that make gossipd independent of the system.

import { existsSync, mkdirSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { isSupportedNodeVersion, minNodeVersion } from "../../src/system/node-version.ts";
import { readArchitecture } from "./architecture.ts";
import { optional, PackagingError, run } from "./programs.ts";

/** The paths of the collected files, which still use the build machine's C library. */
export interface Runtime {
  /** Debian's name for the architecture, such as `amd64`. */
  readonly architecture: string;
  readonly node: string;
  readonly nodeVersion: string;
  readonly dash: string;
  /** Statically linked, like `tini`. */
  readonly busybox: string;
  readonly tini: string;
  /** The dynamic loader, which is also one of `libraries`. */
  readonly loader: string;
  /** The Debian package of each shared library, by path. */
  readonly libraries: ReadonlyMap<string, string>;
  /** Licence texts by file name. */
  readonly licences: ReadonlyMap<string, string>;
  /** A build tool, which is not shipped. */
  readonly patchelf: string;
}

/** These are unpacked instead of installed, because busybox-static would replace busybox. */
const downloadedPackages = ["busybox-static", "dash", "tini", "patchelf"];

/** The Debian package of each library that an official build of Node.js may need. */
const libraryPackages: readonly (readonly [RegExp, string])[] = [
  [/^(ld-linux.*|ld64|lib(c|dl|m|pthread|rt))\.so/, "libc6"],
  [/^libstdc\+\+\.so/, "libstdc++6"],
  [/^libgcc_s\.so/, "libgcc-s1"],
  [/^libatomic\.so/, "libatomic1"],
];

/** Debian's copyright files refer to these texts instead of including them. */
const commonLicences = ["GPL-2", "GPL-3", "LGPL-2.1"];

// biome-ignore lint/suspicious/noTemplateCurlyInString: This is the syntax of dpkg-query.
const sourceFormat = "${Package} ${Version} (source package ${source:Package} ${source:Version})\n";

/** Collects the runtime for the Node.js binary at `nodePath`, using `directory` for new files. */
export async function collectRuntime(nodePath: string, directory: string): Promise<Runtime> {
  await checkBuildTools();
  await checkNode(nodePath);
  const original = realpathSync(nodePath);
  const paths = await listLibraries(original);
  const libraries = new Map(paths.map((path) => [path, findLibraryPackage(path, nodePath)]));
  const systemPackages = [...new Set(libraries.values())];
  const licences = new Map([["node", readNodeLicence(original)]]);

  mkdirSync(directory, { recursive: true });
  const node = join(directory, "node");
  await run("strip", ["-o", node, original]);
  const debs = await downloadPackages(directory);
  for (const deb of debs) await run("dpkg-deb", ["--extract", deb, directory]);
  // Newer Debian releases have moved /bin to /usr/bin.
  const findProgram = (name: string): string =>
    join(directory, existsSync(join(directory, "bin", name)) ? "bin" : "usr/bin", name);

  const architecture = (await run("dpkg", ["--print-architecture"])).trim();
  const qualified = systemPackages.map((name) => `${name}:${architecture}`);
  let sources = await run("dpkg-query", ["--show", `--showformat=${sourceFormat}`, ...qualified]);
  for (const name of systemPackages) licences.set(name, readCopyright("/", name));
  for (const deb of debs) {
    const [name = ""] = basename(deb).split("_");
    if (name === "patchelf") continue;
    sources += await run("dpkg-deb", ["--show", `--showformat=${sourceFormat}`, deb]);
    // Built-Using names the libraries that are linked statically.
    const builtUsing = await run("dpkg-deb", ["--field", deb, "Built-Using"]);
    for (const [, source, version] of builtUsing.matchAll(/(\S+) \(= (\S+)\)/g)) {
      sources += `  linked with ${source} (source package ${source} ${version})\n`;
    }
    licences.set(name, readCopyright(directory, name));
  }
  for (const name of commonLicences) {
    licences.set(name, readFileSync(`/usr/share/common-licenses/${name}`, "utf8"));
  }
  licences.set("SOURCES", describeSources(sources));

  const patchelf = findProgram("patchelf");
  return {
    architecture,
    node,
    nodeVersion: (await run(node, ["--print", "process.versions.node"])).trim(),
    dash: findProgram("dash"),
    busybox: findProgram("busybox"),
    tini: findProgram("tini-static"),
    loader: (await run(patchelf, ["--print-interpreter", node])).trim(),
    libraries,
    licences,
    patchelf,
  };
}

async function checkBuildTools(): Promise<void> {
  if ((await optional(run("apt-get", ["--version"]))) === undefined) {
    throw new PackagingError("apt-get was not found; the packages must be built on Debian");
  }
  // gcc depends on binutils, and prints the name unchanged if it does not find the file.
  if (!(await optional(run("gcc", ["-print-file-name=libc.a"])))?.startsWith("/")) {
    throw new PackagingError('gcc or libc.a was not found; run "apt-get install gcc libc6-dev"');
  }
}

async function checkNode(path: string): Promise<void> {
  // This comes first, because an emulator may run a program whose libraries cannot be collected here.
  const [actual, expected] = [path, process.execPath].map(readArchitecture);
  if (actual !== undefined && actual !== expected) {
    throw new PackagingError(
      `${path} is built for another architecture (${actual}, but this machine is ${expected}); build the packages on a machine of that architecture, or pass a Node.js for ${expected} with --node`,
    );
  }
  const version = await optional(run(path, ["--print", "process.versions.node"]));
  if (!isSupportedNodeVersion(version ?? "")) {
    throw new PackagingError(
      `${path} is not a Node.js that can run gossipd on this machine (expected ${minNodeVersion} or later)`,
    );
  }
}

/** Returns the paths of a program's shared libraries, including the loader. */
async function listLibraries(program: string): Promise<string[]> {
  const output = await run("ldd", [program], { env: { PATH: process.env.PATH } });
  return output.match(/\/\S+(?= \(0x)/g) ?? [];
}

function findLibraryPackage(library: string, node: string): string {
  const [, name] = libraryPackages.find(([pattern]) => pattern.test(basename(library))) ?? [];
  if (name === undefined || !/^(\/usr)?\/lib/.test(library)) {
    throw new PackagingError(
      `${node} needs ${library}, which cannot be bundled; pass an official build of Node.js with --node`,
    );
  }
  return name;
}

/** Finds the licence in an official release or in a Debian package of Node.js. */
function readNodeLicence(node: string): string {
  const names = ["LICENSE", "share/doc/nodejs/LICENSE", "share/doc/nodejs/copyright"];
  const candidates = names.map((name) => join(dirname(node), "..", name));
  const path = candidates.find(existsSync);
  if (path === undefined) {
    throw new PackagingError(
      `the licence of ${node} was not found at ${candidates[0]}; pass the bin/node of a complete Node.js release with --node`,
    );
  }
  return readFileSync(path, "utf8");
}

/** Downloads the packages into `directory` and returns their paths. This does not require root. */
async function downloadPackages(directory: string): Promise<string[]> {
  const aptGet = (...args: string[]): Promise<string> =>
    run("apt-get", ["-qq", ...args], { cwd: directory });
  if ((await optional(aptGet("download", ...downloadedPackages))) === undefined) {
    // The system's package lists are missing or out of date, so use private ones.
    mkdirSync(join(directory, "lists/partial"), { recursive: true });
    const options = ["-o", `Dir::State::Lists=${directory}/lists`, "-o", `Dir::Cache=${directory}`];
    await aptGet(...options, "update");
    await aptGet(...options, "download", ...downloadedPackages);
  }
  const names = readdirSync(directory).filter((name) => name.endsWith(".deb"));
  return names.sort().map((name) => join(directory, name));
}

function readCopyright(root: string, name: string): string {
  return readFileSync(join(root, "usr/share/doc", name, "copyright"), "utf8");
}

function describeSources(packages: string): string {
  const system = /^PRETTY_NAME="(.*)"/m.exec(readFileSync("/etc/os-release", "utf8"))?.[1];
  return `tini and the programs and libraries in lib/ are from these packages of ${system}.
Node.js was stripped. In the archive, the loader and library paths of dash and Node.js were changed.
bin/gossipd is scripts/package/gossipd.c from the source code of gossipd, linked with libc6.

The source code of these packages is published with each release of gossipd, in the same place as
the archive, as gossipd-VERSION-linux-ARCH-sources.tar.

${packages}`;
}
