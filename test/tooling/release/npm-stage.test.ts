import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { readDocPage } from "../../support/docs/doc-pages.ts";
import { tempDir } from "../../support/temp-dir.ts";

const { jobs } = parse(readDocPage(".github/workflows/release.yml"));

/** Runs the workflow's last step with a stub of npm, whose `view` runs the given commands. */
function stage(version: string, view: string) {
  const stub = `npm() { if [ "$1" = view ]; then ${view}; else echo "npm $*"; fi; }`;
  const script = `${stub}\n${jobs["npm-stage"].steps.at(-1).run}`;
  const env = { PATH: process.env.PATH, GITHUB_REF_NAME: `v${version}` };
  const { status, stdout } = spawnSync("sh", ["-ec", script], {
    cwd: tempDir(),
    env,
    encoding: "utf8",
  });
  return { status, tag: /^npm stage publish .*--tag (\S+)/m.exec(stdout)?.[1] };
}

test.for([
  ["1.0.1", "1.0.0", "latest"],
  ["1.10.0", "1.9.0", "latest"],
  ["1.1.0", "1.1.0-rc.1", "latest"],
  ["1.2.0-rc.1", "1.1.0", "next"],
  ["1.0.1", "1.1.0", "release-1.0"],
  ["1.4.1", "2.0.0", "release-1.4"],
])("stages %s after %s with the tag %s", ([version, latest, tag]) => {
  expect(stage(version, `echo ${latest}`)).toEqual({ status: 0, tag });
});

test.for([
  ["E404", { status: 0, tag: "latest" }],
  ["E503", { status: 1, tag: undefined }],
])("if looking up the package fails with %s, ends with %j", ([code, outcome]) => {
  expect(stage("1.0.0", `echo npm error code ${code} >&2; return 1`)).toEqual(outcome);
});
