/**
 * Turns a documentation page into the shell script that a reader would run.
 *
 * The `sh` blocks of a page run in order, in one shell per host. A page controls this with HTML
 * comments, which readers do not see:
 *
 *     <!-- test hosts: lb1=192.0.2.11 web1=192.0.2.21 -->  The page's hosts, all in one /24.
 *     <!-- test on: web1 web2 -->                          Where the following blocks run.
 *     <!-- test skip: REASON -->                           Do not run the next block.
 *     <!-- test expect: TEXT -->                           The next block may fail, but must print TEXT.
 *     <!-- test run: COMMANDS -->                          Hidden commands, such as checks.
 *     <!-- test setup: FILE -->                            Source test/manual/setup/FILE on every host.
 *
 * A page without `test hosts` has a single host, `host1` at 192.0.2.7. Blocks run on the first host
 * until a `test on` comment selects others.
 */
import { readDocPage } from "./doc-pages.ts";

interface DocHost {
  readonly name: string;
  readonly address: string;
}

interface DocStep {
  readonly host: string;
  /** Line of the page on which the block starts. */
  readonly line: number;
  readonly commands: string;
}

export interface DocScript {
  readonly hosts: readonly DocHost[];
  readonly steps: readonly DocStep[];
}

const defaultHost: DocHost = { name: "host1", address: "192.0.2.7" };

const blockOrDirective = /^```(\S*)\n(.*?)^```$|^<!-- test (\w+):\s(.*?)\s*-->$/gms;

/** These commands install or test gossipd itself. test/packaging/install.sh and the scripts in .ci cover them. */
const installCommands = /^(?:npm (?:ci|install|run|test)|npx|(?:sudo )?apt-get)\b.*\n/gm;

/** The sandbox has no container engine. test/docker covers the images and the example stacks. */
const containerCommands = /^(?:.*(?:&&|\||\$\() ?)?(?:docker|docker-compose|kubectl) /m;

export function readDocScript(page: string): DocScript {
  const text = readDocPage(page);
  const steps: DocStep[] = [];
  let hosts = [defaultHost];
  let selectedHosts = [defaultHost.name];
  let skipNextBlock = false;
  let expectedOutput: string | undefined;
  let needsContainers = false;

  for (const match of text.matchAll(blockOrDirective)) {
    const [, language, block = "", directive, argument = ""] = match;
    const line = text.slice(0, match.index).split("\n").length;
    const addSteps = (commands: string): void => {
      if (commands.trim() === "") return;
      steps.push(...selectedHosts.map((host) => ({ host, line, commands })));
    };

    if (language === "sh") {
      // On the page of an example stack, all blocks after the first container command need the stack.
      needsContainers =
        containerCommands.test(block) || (needsContainers && page.startsWith("docker/"));
      const commands = block.replaceAll(installCommands, "");
      if (!skipNextBlock && !needsContainers) {
        addSteps(expectedOutput === undefined ? commands : requireOutput(commands, expectedOutput));
      }
      skipNextBlock = false;
      expectedOutput = undefined;
    } else if (directive === "hosts") {
      hosts = argument.split(/\s+/).map(parseHost);
      selectedHosts = hosts.slice(0, 1).map(({ name }) => name);
    } else if (directive === "on") {
      selectedHosts = argument.split(/\s+/);
    } else if (directive === "skip") {
      skipNextBlock = true;
    } else if (directive === "expect") {
      expectedOutput = argument;
    } else if (directive === "setup") {
      const commands = readDocPage(`test/manual/setup/${argument}`);
      steps.push(...hosts.map(({ name }) => ({ host: name, line, commands })));
    } else if (directive === "run") {
      addSteps(`${argument}\n`);
    } else if (directive !== undefined) {
      throw new Error(`${page}:${line}: unknown directive "test ${directive}"`);
    }
  }

  const stray = steps.find((step) => !hosts.some(({ name }) => name === step.host));
  if (stray !== undefined) throw new Error(`${page}:${stray.line}: unknown host "${stray.host}"`);
  return { hosts, steps };
}

/** Wraps `commands` so that their output, not their exit status, decides whether the step passes. */
function requireOutput(commands: string, text: string): string {
  const file = '"$SANDBOX/output"';
  const pattern = `'${text.replaceAll("'", "'\\''")}'`;
  return `{\n${commands}} >${file} 2>&1 || true\ncat ${file}\ngrep -qF -- ${pattern} ${file}\n`;
}

function parseHost(declaration: string): DocHost {
  const [, name, address] = /^([\w-]+)=([\d.]+)$/.exec(declaration) ?? [];
  if (name === undefined || address === undefined) {
    throw new Error(`invalid host "${declaration}" (expected NAME=ADDRESS)`);
  }
  return { name, address };
}
