// Builds the self-contained archive and the Debian package from dist/bundle.
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { buildArchive } from "./archive.ts";
import { buildDeb } from "./deb.ts";
import { getEndOfLifeWarning } from "./end-of-life.ts";
import { formatChecksums } from "./files.ts";
import { checkout } from "./npm-package.ts";
import { PackagingError } from "./programs.ts";
import { collectRuntime } from "./runtime.ts";

const usage = `Usage: npm run package -- [--node PATH] [--out DIR] [--only archive|deb]

  --node PATH   Node.js binary to bundle (default: the one that runs this command)
  --out DIR     Directory for the packages and SHA256SUMS (default dist/release)
  --only KIND   Build only the archive or only the Debian package
`;

const builders = Object.entries({ archive: buildArchive, deb: buildDeb });

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      node: { type: "string", default: process.execPath },
      out: { type: "string", default: join(checkout, "dist/release") },
      only: { type: "string" },
      help: { type: "boolean", short: "h" },
    },
  });
  if (values.help) return void process.stdout.write(usage);
  const selected = builders.filter(([kind]) => (values.only ?? kind) === kind);
  if (selected.length === 0) {
    throw new PackagingError(`--only: expected "archive" or "deb", got "${values.only}"`);
  }
  // npm runs scripts in the checkout, and sets INIT_CWD to the user's directory.
  const resolveArgument = (path: string): string => resolve(process.env.INIT_CWD ?? ".", path);

  const work = mkdtempSync(join(tmpdir(), "gossipd-package-"));
  process.on("exit", () => rmSync(work, { recursive: true, force: true, maxRetries: 5 }));
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
  const runtime = await collectRuntime(resolveArgument(values.node), join(work, "runtime"));
  const warning = getEndOfLifeWarning(runtime.nodeVersion, new Date());
  if (warning !== undefined) process.stderr.write(`package: warning: ${warning}\n`);
  const files = await Promise.all(selected.map(([, build]) => build(runtime, work)));
  publish(files, resolveArgument(values.out));
}

/** Moves finished packages to `directory`, and lists all packages there in SHA256SUMS. */
function publish(files: readonly string[], directory: string): void {
  mkdirSync(directory, { recursive: true });
  for (const file of files) {
    const destination = join(directory, basename(file));
    copyFileSync(file, `${destination}.partial`);
    renameSync(`${destination}.partial`, destination);
    process.stdout.write(`${destination}\n`);
  }
  const names = readdirSync(directory).filter((name) => /^gossipd.*\.(tar\.gz|deb)$/.test(name));
  writeFileSync(join(directory, "SHA256SUMS"), formatChecksums("sha256", directory, names.sort()));
}

try {
  await main();
} catch (error) {
  // Errors with a code are invalid arguments and failed system calls.
  if (!(error instanceof PackagingError || (error instanceof Error && "code" in error)))
    throw error;
  process.stderr.write(`package: ${error.message}\n`);
  process.exitCode = 1;
}
