// The bundles that run in a browser. They are inlined into HTML, so each carries its library's licence.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { build } from "esbuild";
import { licenceNotice } from "./third-party.js";

const browserOptions = {
  bundle: true,
  platform: "browser",
  target: "es2022",
  minify: true,
  metafile: true,
  logLevel: "warning",
};

/** The script and style sheet that `gossipd simulate -html` copies into its report. */
export function bundleReportAssets(outdir) {
  return build({
    ...browserOptions,
    entryPoints: ["src/sim/page/page.ts", "src/sim/page/page.css"],
    outdir: `${outdir}/simulate-page`,
    format: "iife",
    banner: { js: `/*\n${licenceNotice("node_modules/uplot")}*/` },
  });
}

/** The agent's status page is a single HTML file, so that it needs no other requests to load. */
export async function bundleStatusPage(outdir) {
  const inline = (entryPoint) =>
    build({ ...browserOptions, entryPoints: [entryPoint], format: "esm", write: false });
  const [style, script] = await Promise.all(["src/page/page.css", "src/page/main.tsx"].map(inline));
  const replacements = {
    "<!--LICENCES-->": `<!--\n${licenceNotice("node_modules/preact")}-->`,
    "/*STYLE*/": style.outputFiles[0].text.trim(),
    "/*SCRIPT*/": script.outputFiles[0].text.trim(),
  };
  const html = readFileSync("src/page/shell.html", "utf8").replace(
    /<!--LICENCES-->|\/\*(?:STYLE|SCRIPT)\*\//g,
    (placeholder) => replacements[placeholder],
  );
  mkdirSync(`${outdir}/page`, { recursive: true });
  writeFileSync(`${outdir}/page/page.html`, html);
  return [style, script];
}
