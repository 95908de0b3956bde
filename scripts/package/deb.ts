import { cpSync, mkdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { formatChecksums, listFiles, normalizeModes, writeFile } from "./files.js";
import { createLayout } from "./layout.js";
import { checkout, manifest } from "./npm-package.js";
import { run } from "./programs.js";
import type { Runtime } from "./runtime.js";

/** Builds the Debian package in `directory`, and returns its path. */
export async function buildDeb(runtime: Runtime, directory: string): Promise<string> {
  const root = join(directory, "deb");
  // Debian reserves /usr/local for the administrator.
  await createLayout(runtime, join(root, "usr"), "/usr");
  const unit = readFileSync(join(checkout, "docker/systemd/gossipd.service"), "utf8");
  writeFile(
    join(root, "usr/lib/systemd/system/gossipd.service"),
    unit.replaceAll("/usr/local/bin/gossipd", "/usr/bin/gossipd"),
  );
  writeFile(join(root, "usr/share/doc/gossipd/copyright"), renderCopyright());
  mkdirSync(join(root, "etc/gossipd"), { recursive: true });

  // A tilde sorts before the release, like the hyphen of a pre-release in npm.
  const version = manifest.version.replaceAll("-", "~");
  const files = listFiles(root, root);
  const kibibytes = files.map((file) => Math.ceil(statSync(join(root, file)).size / 1024));
  const installedSize = kibibytes.reduce((sum, size) => sum + size);
  cpSync(join(checkout, "scripts/package/debian"), join(root, "DEBIAN"), { recursive: true });
  writeFile(join(root, "DEBIAN/md5sums"), formatChecksums("md5", root, files));
  writeFile(
    join(root, "DEBIAN/control"),
    renderControl(version, runtime.architecture, installedSize),
  );
  await normalizeModes(root);

  const file = join(directory, `gossipd_${version}_${runtime.architecture}.deb`);
  // xz would take ten times as long.
  await run("dpkg-deb", ["--root-owner-group", "-Zgzip", "-z6", "--build", root, file]);
  return file;
}

function renderControl(version: string, architecture: string, installedSize: number): string {
  return `Package: gossipd
Version: ${version}
Architecture: ${architecture}
Maintainer: The gossipd authors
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

function renderCopyright(): string {
  return `${readFileSync(join(checkout, "LICENSE"), "utf8")}
This package includes third-party software. Its licences are in
/usr/lib/gossipd/licences.
`;
}
