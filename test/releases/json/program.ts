import { join } from "node:path";
import type { Node, SourceFile } from "typescript/ast";
import { createFileSystemLayer } from "typescript/fs";
import { API, type Checker } from "typescript/sync";

/** The source code of one release, loaded with the current compiler. */
export interface Program {
  readonly root: string;
  readonly checker: Checker;
  /** Every syntax node under `src`. */
  readonly nodes: readonly Node[];
}

/**
 * Opens `root/src` as a single project and passes it to `use`. The checker is lazy, so only the
 * expressions that `use` asks about are checked. The browser code is left out because it only reads JSON.
 */
export function withProgram<Result>(root: string, use: (program: Program) => Result): Result {
  const configPath = join(root, "tsconfig.surface.json");
  const config = JSON.stringify({
    extends: "./tsconfig.base.json",
    compilerOptions: { composite: false, incremental: false, noEmit: true, types: ["node"] },
    include: ["src/**/*.ts"],
    // Earlier releases kept the demo and the test harness in src.
    exclude: ["src/page", "src/sim/page", "src/demo", "src/kit"],
  });
  // The configuration exists only in memory.
  const fileSystem = createFileSystemLayer([[configPath, config]]);
  const api = new API({ cwd: root });
  try {
    const [project] = api.createSnapshot({ openProjects: [configPath], fileSystem }).getProjects();
    if (project === undefined) throw new Error(`the compiler could not open ${root}/src`);
    const nodes: Node[] = [];
    const visit = (node: Node): void => {
      nodes.push(node);
      node.forEachChild(visit);
    };
    for (const path of project.parsedCommandLine.fileNames) {
      const file: SourceFile | undefined = project.program.getSourceFile(path);
      if (file !== undefined) visit(file);
    }
    return use({ root, checker: project.checker, nodes });
  } finally {
    api.close();
  }
}

/** Returns `src/dir/file.ts:LINE`. */
export function locate({ root }: Program, node: Node): string {
  const file = node.getSourceFile();
  const { line } = file.getLineAndCharacterOfPosition(node.getStart());
  return `${file.fileName.slice(join(root, "/").length)}:${line + 1}`;
}
