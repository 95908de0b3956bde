import { type SpawnOptionsWithoutStdio, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { docPages, readCodeBlocks, root } from "../support/docs/doc-pages.ts";
import { type DocScript, readDocScript } from "../support/docs/doc-script.ts";
import { gossipdBin } from "../support/harness/agent-process.ts";
import { createTempDir, removeTempDir } from "../support/harness/temp-dir.ts";
import { missingNamespaces, missingPrograms } from "../support/system/programs.ts";

interface ProcessResult {
  readonly code: number | null;
  /** Stdout and stderr, interleaved. */
  readonly output: string;
}

const sandboxScripts = join(root, "test/manual/sandbox");

/** Set DOCS_TRANSCRIPTS to a directory to save each page's output there, for pasting into the docs. */
const transcriptDirectory = process.env.DOCS_TRANSCRIPTS;

const canRunPages =
  missingPrograms("unshare", "ip", "haproxy", "nginx", "serf", "socat", "curl", "jq").length ===
    0 && missingNamespaces() === undefined;

describe.runIf(canRunPages)("shell commands in the documentation", () => {
  // The benchmark commands keep every core busy for minutes. test/tooling/docs checks their names and flags.
  const pages = docPages.filter(
    (page) => page !== "docs/benchmarks.md" && readDocScript(page).steps.length > 0,
  );
  // The longest pages start first, so that none of them runs alone at the end.
  pages.sort((a, b) => readDocScript(b).steps.length - readDocScript(a).steps.length);

  test.concurrent.for(pages)("all commands in %s succeed in order", async (page, { signal }) => {
    const { code, output } = await runInSandbox(readDocScript(page), signal);
    if (transcriptDirectory !== undefined) {
      mkdirSync(transcriptDirectory, { recursive: true });
      writeFileSync(join(transcriptDirectory, `${page.replaceAll("/", "-")}.txt`), output);
    }
    // The summary of a CI run keeps only the first lines of a message.
    const lastLines = output.trimEnd().split("\n").slice(-6).join("\n");
    expect(code, `${lastLines}\n\nWhole output:\n${output}`).toBe(0);
  });
});

describe.runIf(missingPrograms("zsh").length === 0)("pasting into zsh", () => {
  const pages = docPages.filter((page) => readCodeBlocks(page, "sh").length > 0);

  test.for(pages)(
    "all shell blocks in %s parse in zsh when interactive comments are disabled",
    async (page) => {
      for (const block of readCodeBlocks(page, "sh")) {
        expect.soft(await pastesIntoZsh(block), block).toBe(true);
      }
    },
  );

  test.for([
    ["a trailing comment", "gossipd members # all of them\n", false],
    ["a comment on its own line", "# List the members.\ngossipd members\n", false],
    ["a history expansion", 'echo "hello!world"\n', false],
    ["an unterminated quote", "echo 'hello\n", false],
    ["a comment in a here-document", "cat <<'EOF'\n# gossipd begin web\nEOF\n", true],
  ] as const)(
    "detects whether a code block with %s can be pasted into zsh",
    async ([, block, expected]) => {
      expect(await pastesIntoZsh(block)).toBe(expected);
    },
  );
});

/** Runs a page's steps in private namespaces, so that no process, file or packet leaks out. */
async function runInSandbox(script: DocScript, signal: AbortSignal): Promise<ProcessResult> {
  const sandbox = createTempDir("docs");
  try {
    const prefix = join(sandbox, "npm");
    for (const directory of ["bin", "lib/node_modules"]) {
      mkdirSync(join(prefix, directory), { recursive: true });
    }
    symlinkSync(gossipdBin, join(prefix, "bin/gossipd"));
    symlinkSync(join(sandboxScripts, "systemctl"), join(prefix, "bin/systemctl"));
    symlinkSync(root, join(prefix, "lib/node_modules/gossipd"));

    for (const step of script.steps) writeFileSync(join(sandbox, `${step.line}.sh`), step.commands);
    const stepList = script.steps.map(({ host, line }) => `${host} ${line}.sh\n`).join("");
    writeFileSync(join(sandbox, "steps"), stepList);

    const namespaces = ["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];
    const hosts = script.hosts.map(({ name, address }) => `${name}=${address}`);
    const env = {
      SANDBOX: sandbox,
      PATH: `${prefix}/bin:${process.env.PATH}:/usr/sbin:/sbin`,
      npm_config_prefix: prefix,
    };
    const command = [...namespaces, join(sandboxScripts, "network.sh"), ...hosts];
    return await runProcess("unshare", command, { env, signal });
  } finally {
    removeTempDir(sandbox);
  }
}

/**
 * Whether an interactive zsh parses the block, and parses it the same way with and without
 * INTERACTIVE_COMMENTS. The option is off by default, which turns a comment into arguments. The block
 * becomes the body of a function that is printed but never called.
 */
async function pastesIntoZsh(block: string): Promise<boolean> {
  const input = `pasted() {\n${block}}\nfunctions pasted\n`;
  const env = { PATH: process.env.PATH, PS1: "", PS2: "" };
  const parse = (option: string): Promise<ProcessResult> =>
    runProcess("zsh", ["-fi", "+Z", "+m", "+o", "promptsp", option, "interactivecomments"], {
      env,
      input,
      // A detached process has no controlling terminal for the interactive shell to take over.
      detached: true,
    });
  const [withComments, withoutComments] = await Promise.all([parse("-o"), parse("+o")]);
  return withoutComments.code === 0 && withoutComments.output === withComments.output;
}

async function runProcess(
  program: string,
  args: readonly string[],
  { input = "", ...options }: SpawnOptionsWithoutStdio & { input?: string },
): Promise<ProcessResult> {
  const child = spawn(program, args, { ...options, killSignal: "SIGKILL" });
  child.stdin.end(input);
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (chunk: string) => {
      output += chunk;
    });
  }
  const [code] = (await once(child, "close")) as [number | null];
  return { code, output };
}
