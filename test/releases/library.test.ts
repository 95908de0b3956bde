import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { tempDir } from "../support/temp-dir.js";
import { listReleases, releases } from "./recorded-releases.js";

const root = fileURLToPath(new URL("../../", import.meta.url));

test.for(listReleases("types.tgz"))(
  "the library's types are backward compatible with release %s",
  (release) => {
    const directory = tempDir();
    mkdirSync(join(directory, "node_modules"));
    symlinkSync(root, join(directory, "node_modules/gossipd"));
    mkdirSync(join(directory, "then"));
    spawnSync("tar", ["-xzf", join(releases, release, "types.tgz"), "-C", join(directory, "then")]);
    const index = readFileSync(join(directory, "then/lib/index.d.ts"), "utf8");
    const names = Array.from(index.matchAll(/^export .*\{(.*)\}/gm), ([, list = ""]) =>
      list.replaceAll("type ", "").replace(/,\s*$/, ""),
    );
    const program = `
      import * as now from "gossipd";
      import type { ${names.join()} } from "gossipd";
      import type * as then from "./then/lib/index.js";
      type Members<Class> = { readonly [Name in keyof Class]: Class[Name] };
      export const exported: {
        readonly [Name in keyof typeof then]: Members<(typeof then)[Name]>;
      } = now;
      type Takes<Now, Then> = [keyof Then, Then] extends [keyof Now, Now] ? true : never;
      export const taken: readonly [
        Takes<now.AgentOptions, then.AgentOptions>,
        Takes<now.MemberFilter, then.MemberFilter>,
        Takes<now.QueryOptions, then.QueryOptions>,
        Takes<now.RpcAddress, then.RpcAddress>,
      ] = [true, true, true, true];
    `;
    writeFileSync(join(directory, "program.ts"), program);
    const compilerOptions = {
      target: "es2022",
      lib: ["es2022"],
      module: "nodenext",
      types: [],
      strict: true,
      exactOptionalPropertyTypes: true,
      noEmit: true,
    };
    writeFileSync(join(directory, "tsconfig.json"), JSON.stringify({ compilerOptions }));
    const compiler = join(root, "node_modules/typescript/bin/tsc");
    const { stdout } = spawnSync(process.execPath, [compiler], {
      cwd: directory,
      encoding: "utf8",
    });
    expect(stdout).toBe("");
  },
);
