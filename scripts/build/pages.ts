// The bundles that run in a browser. They are inlined into HTML, so each carries its library's licence.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { bundle, Features } from "lightningcss";
import { build, type OutputOptions, type RolldownOutput } from "rolldown";
import { licenceNotice } from "./third-party.ts";

/** The script and style sheet that `gossipd simulate -html` copies into its report. */
export async function bundleReportAssets(outdir: string): Promise<RolldownOutput> {
  const result = await bundleScript("src/sim/page/page.ts", {
    file: `${outdir}/simulate-page/page.js`,
    format: "iife",
    postBanner: `/*\n${licenceNotice("node_modules/uplot")}*/`,
  });
  writeFileSync(`${outdir}/simulate-page/page.css`, bundleStyle("src/sim/page/page.css"));
  return result;
}

/** The agent's status page is a single HTML file, so that it needs no other requests to load. */
export async function bundleStatusPage(outdir: string): Promise<RolldownOutput> {
  const script = await bundleScript("src/page/main.tsx", {});
  const replacements: Readonly<Record<string, string>> = {
    "<!--LICENCES-->": `<!--\n${licenceNotice("node_modules/preact")}-->`,
    "/*STYLE*/": bundleStyle("src/page/page.css"),
    "/*SCRIPT*/": script.output[0].code.trim(),
  };
  const html = readFileSync("src/page/shell.html", "utf8").replace(
    /<!--LICENCES-->|\/\*(?:STYLE|SCRIPT)\*\//g,
    (placeholder) => replacements[placeholder] ?? placeholder,
  );
  mkdirSync(`${outdir}/page`, { recursive: true });
  writeFileSync(`${outdir}/page/page.html`, html);
  return script;
}

/** Writes a file only if `output` names one. */
function bundleScript(input: string, output: OutputOptions): Promise<RolldownOutput> {
  return build({
    input,
    transform: { target: "es2022" },
    write: output.file !== undefined,
    output: { minify: true, ...output },
  });
}

function bundleStyle(filename: string): string {
  // Minified media queries would otherwise use the range syntax, which older browsers ignore.
  const { code } = bundle({ filename, minify: true, include: Features.MediaQueries });
  return Buffer.from(code).toString();
}
