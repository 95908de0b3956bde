import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

const relativeImport = /((?:from|import\() ?")(\.[^"]+)\.ts"/g;

/**
 * Copies the declarations that are reachable from the library's entry point out of tsc's output.
 * Each one also gets a .d.cts twin, which TypeScript requires for CommonJS consumers.
 */
export function writeDeclarations(outdir: string): void {
  // Iterating over a Set also visits the entries that are added along the way.
  const modules = new Set(["lib/index"]);
  for (const module of modules) {
    const text = readFileSync(`dist/src/${module}.d.ts`, "utf8");
    for (const [, , path = ""] of text.matchAll(relativeImport))
      modules.add(join(dirname(module), path));
    mkdirSync(join(outdir, dirname(module)), { recursive: true });
    writeFileSync(`${outdir}/${module}.d.ts`, text.replaceAll(relativeImport, '$1$2.js"'));
    writeFileSync(`${outdir}/${module}.d.cts`, text.replaceAll(relativeImport, '$1$2.cjs"'));
  }
}
