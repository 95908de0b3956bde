import { constants } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { findInPath, isAllowed, kindOfPath } from "../system/paths.js";
import { type Findings, pathWord } from "./finding.js";
import { nearTo, systemFolders, whyMissing } from "./programs.js";

/** The remedy for a program that is missing. */
export function howToInstall(name: string): string {
  if (!["haproxy", "keepalived", "nginx"].includes(name)) return `install ${name}`;
  return `apt-get install ${name}   (or: apk add ${name}, dnf install ${name})`;
}

/** A file that comes with gossipd, such as `handlers/haproxy.sh`, as one word of a command line. */
export function shipped(file: string): string {
  // A bundle lies one folder deeper than the sources.
  const places = ["../../", "../../../"].map((up) =>
    fileURLToPath(new URL(up + file, import.meta.url)),
  );
  return pathWord(places.find((path) => kindOfPath(path) === "file") ?? file);
}

/** Where a proxy's program is; undefined, and a fault, if it is nowhere. */
export function findProxyProgram(
  binary: string,
  path: string,
  findings: Findings,
): string | undefined {
  const found = findInPath(binary, path);
  if (found !== undefined) return found;
  if (binary.includes("/")) {
    const cause = kindOfPath(binary) === "missing" ? whyMissing(binary) : "it is not executable";
    findings.fail(`there is no program ${binary}`, {
      cause,
      remedy: [
        `give the path of the program as "binary" of the balancer`,
        `chmod +x ${pathWord(binary)}, if that is it`,
      ],
    });
    return undefined;
  }
  const elsewhere = findInPath(binary, systemFolders);
  if (elsewhere !== undefined) {
    findings.warn(`${binary} is at ${elsewhere}, but not in the PATH of the agent (${path})`, {
      remedy: `start the agent with PATH=$PATH:${dirname(elsewhere)}, or give "binary": "${elsewhere}"`,
    });
    return elsewhere;
  }
  findings.fail(`there is no program ${binary} on this machine`, {
    cause: "without it the configuration is neither checked nor served",
    remedy: [howToInstall(binary), `or, if it is elsewhere, give its path as "binary"`],
  });
  return undefined;
}

/** Whether a file is there to be read; a fault if it is not. `sample` is one that is {@link shipped}. */
export function isReadableFile(file: string, findings: Findings, sample?: string): boolean {
  const kind = kindOfPath(file);
  if (kind === "file") {
    if (isAllowed(file, constants.R_OK)) return true;
    findings.fail("this user may not read it", {
      remedy: [`ls -l ${pathWord(file)}`, "run this as the agent's user, or as root"],
    });
    return false;
  }
  if (kind === "folder") {
    findings.fail("is a folder, not a file", {
      cause: "a container makes a folder of a mount whose source is not there",
      remedy: `rmdir ${pathWord(file)}, and put the file there`,
    });
    return false;
  }
  const near = nearTo(file);
  const make =
    sample === undefined
      ? `put the file there`
      : `to begin with: install -D ${shipped(sample)} ${pathWord(file)}`;
  findings.fail("there is no such file", {
    cause: whyMissing(file),
    remedy: near === undefined ? make : `if ${near} is meant, name that; ${make}`,
  });
  return false;
}

/** A file that is replaced needs a folder that may be written. */
export function examineFolder(folder: string, what: string, findings: Findings): void {
  const kind = kindOfPath(folder);
  if (kind === "missing") {
    findings.fail(`there is no folder ${folder}, ${what}`, {
      remedy: `mkdir -p ${pathWord(folder)}`,
    });
  } else if (kind !== "folder") findings.fail(`${folder} is no folder, ${what}`);
  else if (!isAllowed(folder, constants.W_OK)) {
    findings.fail(`this user may not write into ${folder}, ${what}`, {
      cause: "a file is replaced as a whole, by a new one in the same folder",
      remedy: `chown $(id -un) ${pathWord(folder)}, or run the agent as the folder's owner`,
    });
  }
}
