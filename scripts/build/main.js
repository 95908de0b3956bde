// Builds dist/bundle, the compiled part of the npm package. Run it from the repository root, after
// `tsc -b` has emitted the library's declarations. A build step or V8 flag is worth keeping
// if it saves about 5 % of the start-up time or 2 MB of memory. Without bundling, the agent takes
// 3.5 times the CPU time to start and 6 MB more memory.
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { bundleCli } from "./cli.js";
import { writeDeclarations } from "./declarations.js";
import { bundleLibrary, bundleSimulator, writeManPage } from "./node.js";
import { bundleReportAssets, bundleStatusPage } from "./pages.js";
import { bundledPackages, checkDeclared, licenceNotices } from "./third-party.js";

const outdir = "dist/bundle";
const manifest = JSON.parse(readFileSync("package.json", "utf8"));

rmSync(outdir, { recursive: true, force: true });
const pageResults = await bundleStatusPage(outdir);
const statusPage = readFileSync(`${outdir}/page/page.html`, "utf8");
const results = await Promise.all([
  bundleCli(outdir),
  bundleLibrary(outdir, { version: manifest.version, statusPage }),
  bundleSimulator(outdir),
  bundleReportAssets(outdir),
]);
await writeManPage(outdir, manifest.version);
writeDeclarations(outdir);

const metafiles = [...results.flat(), ...pageResults].map(({ metafile }) => metafile);
const packages = bundledPackages(metafiles.flatMap(({ inputs }) => Object.keys(inputs)));
checkDeclared(packages, manifest.dependencies);
writeFileSync(`${outdir}/THIRD-PARTY.txt`, licenceNotices(packages));
