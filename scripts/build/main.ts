// Builds dist/bundle, the compiled part of the npm package. Run it from the repository root, after
// `tsc -b` has emitted the library's declarations. A build step or V8 flag is worth keeping
// if it saves about 5 % of the start-up time or 2 MB of memory. Without bundling, the agent takes
// 3.5 times the CPU time to start and 6 MB more memory.
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { renderManPage } from "../../src/cli/man-page.ts";
import { bundleCli } from "./cli.ts";
import { writeDeclarations } from "./declarations.ts";
import { bundleLibrary, bundleSimulator } from "./node.ts";
import { bundleReportAssets, bundleStatusPage } from "./pages.ts";
import { bundledPackages, checkDeclared, licenceNotices } from "./third-party.ts";

const outdir = "dist/bundle";
const manifest = JSON.parse(readFileSync("package.json", "utf8"));

rmSync(outdir, { recursive: true, force: true });
const pageResult = await bundleStatusPage(outdir);
const statusPage = readFileSync(`${outdir}/page/page.html`, "utf8");
const results = await Promise.all([
  bundleCli(outdir),
  bundleLibrary(outdir, { version: manifest.version, statusPage }),
  bundleSimulator(outdir),
  bundleReportAssets(outdir),
]);
writeFileSync(`${outdir}/gossipd.1`, await renderManPage(manifest.version));
writeDeclarations(outdir);

const files = [...results, pageResult].flatMap(({ output }) => output);
const packages = bundledPackages(
  files.flatMap((file) => (file.type === "chunk" ? file.moduleIds : [])),
);
checkDeclared(packages, manifest.dependencies);
writeFileSync(`${outdir}/THIRD-PARTY.txt`, licenceNotices(packages));
