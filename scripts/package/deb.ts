import { cpSync, mkdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { formatChecksums, listFiles, normalizeModes, writeFile } from "./files.ts";
import { createLayout } from "./layout.ts";
import { checkout, manifest } from "./npm-package.ts";
import { run } from "./programs.ts";
import type { Runtime } from "./runtime.ts";

/**
 * The variables are those of Debian's own tools. The field requires an address, and the project has
 * none, so the default is in a domain that is reserved for invalid names (RFC 2606).
 */
const maintainer = `${process.env.DEBFULLNAME || "The gossipd authors"} <${process.env.DEBEMAIL || "noreply@gossipd.invalid"}>`;

/** Builds the Debian package in `directory`, and returns its path. */
export async function buildDeb(runtime: Runtime, directory: string): Promise<string> {
  const root = join(directory, "deb");
  // Debian reserves /usr/local for the administrator.
  await createLayout(runtime, join(root, "usr"), "/usr", "debian");
  const unit = readFileSync(join(checkout, "docker/systemd/gossipd.service"), "utf8");
  writeFile(
    join(root, "usr/lib/systemd/system/gossipd.service"),
    unit.replaceAll("/usr/local/bin/gossipd", "/usr/bin/gossipd"),
  );
  writeFile(join(root, "usr/share/doc/gossipd/copyright"), renderCopyright());
  const overrides = readFileSync(join(checkout, "scripts/package/lintian-overrides"));
  writeFile(join(root, "usr/share/lintian/overrides/gossipd"), overrides);
  mkdirSync(join(root, "etc/gossipd"), { recursive: true });

  // A tilde sorts before the release, like the hyphen of a pre-release in npm.
  const version = manifest.version.replaceAll("-", "~");
  const changelog = gzipSync(renderChangelog(version), { level: 9 });
  writeFile(join(root, "usr/share/doc/gossipd/changelog.gz"), changelog);
  const files = listFiles(root, root);
  const kibibytes = files.map((file) => Math.ceil(statSync(join(root, file)).size / 1024));
  const installedSize = kibibytes.reduce((sum, size) => sum + size);
  cpSync(join(checkout, "scripts/package/debian"), join(root, "DEBIAN"), { recursive: true });
  writeFile(join(root, "DEBIAN/md5sums"), formatChecksums("md5", root, files));
  writeFile(join(root, "DEBIAN/control"), await renderControl(version, runtime, installedSize));
  await normalizeModes(root);

  // The name has no tilde, because GitHub may rename such a file, which would break the checksums.
  const file = join(directory, `gossipd_${manifest.version}_${runtime.architecture}.deb`);
  // xz would take ten times as long.
  await run("dpkg-deb", ["--root-owner-group", "-Zgzip", "-z6", "--build", root, file]);
  return file;
}

async function renderControl(
  version: string,
  runtime: Runtime,
  installedSize: number,
): Promise<string> {
  return `Package: gossipd
Version: ${version}
Architecture: ${runtime.architecture}
Maintainer: ${maintainer}
Depends: ${await formatDependencies(runtime)}
Installed-Size: ${installedSize}
Section: net
Priority: optional
Description: cluster membership and failure detection, compatible with Serf
 An agent runs on each host and gossips with the other agents. When a member
 joins, leaves or fails, the agent can run scripts or update HAProxy and nginx.
 .
 The package includes a private Node.js runtime. Its systemd service is not
 enabled on installation: configure the agent in /etc/gossipd first.
`;
}

/** Lists the libraries of Node.js. The newest symbol version that it uses is the minimum for glibc. */
async function formatDependencies({ libraries, node }: Runtime): Promise<string> {
  const headers = await run("objdump", ["--private-headers", node]);
  const minors = Array.from(headers.matchAll(/GLIBC_2\.(\d+)/g), ([, minor]) => Number(minor));
  const versioned: Record<string, string> = {
    libc6: `libc6 (>= 2.${Math.max(...minors)})`,
    // The package had another name before Debian 11.
    "libgcc-s1": "libgcc-s1 | libgcc1",
  };
  return [...new Set(libraries.values())]
    .sort()
    .map((name) => versioned[name] ?? name)
    .join(", ");
}

function renderChangelog(version: string): string {
  const epoch = process.env.SOURCE_DATE_EPOCH;
  const date = epoch ? new Date(Number(epoch) * 1_000) : new Date();
  return `gossipd (${version}) unstable; urgency=medium

  * Package gossipd ${manifest.version}. For upgrade notes, see
    /usr/lib/gossipd/node_modules/gossipd/docs/guides/upgrading.md.

 -- ${maintainer}  ${date.toUTCString().replace("GMT", "+0000")}
`;
}

function renderCopyright(): string {
  return `${readFileSync(join(checkout, "LICENSE"), "utf8")}
This package includes third-party software. Its licences are in
/usr/lib/gossipd/licences.
`;
}
