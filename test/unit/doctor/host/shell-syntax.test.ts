import { existsSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { checkHandler } from "../../../../src/doctor/handlers/handlers.ts";
import { findScriptArgument } from "../../../../src/doctor/handlers/script-argument.ts";
import { findProgram, missingPrograms, missingVersion } from "../../../support/system/programs.ts";
import { formatProblems, summarizeFindings, TestDirectory } from "../helpers.ts";

// Earlier versions have other codes for portability problems.
const lacksShellcheck = missingVersion("shellcheck", "ShellCheck", "0.7.2");
const lacksShells = missingPrograms("dash", "bash").length > 0;

/** Checks the handler `COMMAND h.sh` with only `programs` in its PATH. */
async function check(text: string, programs: readonly string[], command = "dash") {
  const dir = new TestDirectory();
  const path = dir.mkdir("bin");
  for (const name of programs) symlinkSync(findProgram(name) as string, join(path, name));
  const script = `${command} ${dir.writeFile("h.sh", text)}`;
  return await checkHandler({ filters: ["*"], script }, { cwd: dir.path, path });
}

describe.for([[["dash", "bash"]], [["dash", "bash", "shellcheck"]]])("with %j", ([list]) => {
  const programs = list as string[];
  const testIfInstalled = test.skipIf(
    lacksShells || (programs.includes("shellcheck") && lacksShellcheck),
  );

  testIfInstalled.for([
    'echo "<<< x"\n',
    'echo "declare [[ x ]] a=(b)"\n',
    "case $1 in source) ;; [[:digit:]]*) ;; esac\n",
    "cat <<'END'\n[[ x ]]; curl\nEND\n",
    'echo "usage; curl URL > /no/such/file"\n',
  ])("accepts %j", async (text) => {
    expect(formatProblems(await check(text, programs))).toBe("");
  });

  testIfInstalled.for([
    'echo "don\'t"\nif [[ $1 = x ]]; then echo; fi\n',
    'echo "<<EOF"\ntrue && [[ $1 = x ]]\n',
    "echo\nlist=(a b)\n",
    'echo\ncat <<< "$1"\n',
    "awk '[[ x'\ndeclare -A map\n",
  ])("reports the bash syntax in line 2 of %j, unless bash runs it", async (text) => {
    const report = formatProblems(await check(text, programs, "dash -e"));
    expect(report).toMatch(/line 2 uses bash syntax.*replace dash with bash/s);
    expect(formatProblems(await check(text, programs, "bash"))).toBe("");
  });

  testIfInstalled("does not execute the script", async () => {
    const marker = join(new TestDirectory().path, "ran");
    await check(`set +n\n: > ${marker}\necho "$(: > ${marker})"\n`, programs);
    expect(existsSync(marker)).toBe(false);
  });
});

test.skipIf(lacksShells || lacksShellcheck)(
  "reports a bash option with shellcheck, and says that the check is incomplete without it",
  async () => {
    const text = "read -r -a values\n";
    expect(formatProblems(await check(text, ["dash", "shellcheck"]))).toContain("line 1 uses bash");
    expect(summarizeFindings(await check(text, ["dash"]))[0]).toMatch(/^skipped: .*shellcheck/);
  },
);

test.skipIf(lacksShells || lacksShellcheck).for([
  ['echo "$HOSTNAME"\n', "warn"],
  ['echo "$HOSTNAME"\n[[ -n $1 ]]\n', "fail"],
] as const)("reports %j with shellcheck as %s", async ([text, result]) => {
  const findings = summarizeFindings(await check(text, ["dash", "shellcheck"]));
  expect(findings[0]).toMatch(new RegExp(`^${result}: line . uses bash`));
});

test.for(['echo "don\'t"\ncurl x\n', 'echo "<<END"\nx="$(curl x)"\n'])(
  "reports the missing tool in line 2 of %j",
  async (text) => {
    expect(formatProblems(await check(text, ["sh"], "sh"))).toContain("line 2 calls curl");
  },
);

test.for([
  ["sh -e a.sh x", "a.sh"],
  ["bash -euo pipefail +x a.sh", "a.sh"],
  ["bash --norc -- a.sh", "a.sh"],
  ["busybox sh -e a.sh", "a.sh"],
  ["python3 -u -W ignore a.py", "a.py"],
  ["node -r setup a.js", "a.js"],
  ["sh -ec true", undefined],
  ["busybox wget url", undefined],
  ["python3 -m http.server", undefined],
  ["perl -lne print", undefined],
  ["node --eval 1", undefined],
  ["php -r 1", undefined],
] as const)("the script argument of %j is %j", ([command, script]) => {
  expect(findScriptArgument(command.split(" "))).toBe(script);
});
