import { describe, expect, test } from "vitest";
import { missingPty, Pty } from "../../support/cli/pty.ts";
import { gossipdBin, gossipPort } from "../../support/harness/agent-process.ts";
import { freshIp } from "../../support/harness/loopback.ts";
import { eventually } from "../../support/harness/waiting.ts";
import { missingPrograms } from "../../support/system/programs.ts";

const ctrlC = "\u0003";
const ctrlZ = "\u001a";

function agentFlags(): string[] {
  const ip = freshIp();
  return [`-bind=${ip}:${gossipPort}`, `-rpc-addr=${ip}:7373`, "-profile=local", "-log-level=err"];
}

/** An interactive terminal session that runs `gossipd run`. */
class TerminalSession {
  readonly #pty: Pty;
  #cursor = 0;

  private constructor(pty: Pty) {
    this.#pty = pty;
  }

  static async start(
    app: readonly string[],
    flags: readonly string[] = [],
  ): Promise<TerminalSession> {
    const args = ["run", ...agentFlags(), ...flags, "--", ...app];
    return new TerminalSession(await Pty.start(args, {}, { columns: 100, rows: 30 }));
  }

  /** Waits until `text` appears after the previous match. */
  async waitFor(text: string): Promise<void> {
    await eventually(`${JSON.stringify(text)} is seen`, () => this.#find(text) >= 0, {
      interval: 20,
      timeout: 40_000,
      last: () => this.#pty.output,
    });
    this.#cursor = this.#find(text) + text.length;
  }

  #find(text: string): number {
    return this.#pty.output.indexOf(text, this.#cursor);
  }

  /**
   * Types `keys` repeatedly until `text` appears, because input is lost while the foreground
   * process group changes.
   */
  async typeUntil(keys: string, text: string): Promise<void> {
    const hasAppeared = (): boolean => {
      this.type(keys);
      return this.#find(text) >= 0;
    };
    await eventually(`${JSON.stringify(text)} is seen`, hasAppeared, {
      interval: 200,
      timeout: 40_000,
    });
  }

  type(keys: string): void {
    this.#pty.press(keys);
  }

  signal(name: NodeJS.Signals): void {
    this.#pty.signal(name);
  }

  async exitCode(): Promise<number> {
    return (await this.#pty.waitForExit()).code;
  }
}

describe.skipIf(missingPty() || missingPrograms("bash").length > 0)(
  "gossipd run in a terminal",
  () => {
    const shell = ["bash", "--norc", "--noprofile", "-i"];

    test("supports job control in an interactive shell and exits with its status", async () => {
      const session = await TerminalSession.start(shell);
      session.type("sh -c 'echo first $((40 + 2)); exec sleep 100'\r");
      await session.waitFor("first 42");
      session.type(ctrlC);
      await session.waitFor("^C");
      session.type("sh -c 'echo second $((40 + 2)); exec sleep 100'\r");
      await session.waitFor("second 42");
      session.type(ctrlZ);
      await session.waitFor("Stopped");
      // Bash refuses to exit while it has a stopped job.
      session.type("kill -KILL %1; disown -a; : < /dev/tty && echo has $((40 + 2))\r");
      await session.waitFor("has 42");
      session.type("exit 5\r");
      expect(await session.exitCode()).toBe(5);
    });

    test("sends SIGHUP to stop an interactive shell, which ignores SIGTERM", async () => {
      const session = await TerminalSession.start(shell, ["-stop-timeout=100s"]);
      session.type("echo up $((40 + 2))\r");
      await session.waitFor("up 42");
      session.signal("SIGTERM");
      expect(await session.exitCode()).toBe(129);
    });

    test("resumes an application that is suspended with Ctrl-Z", async () => {
      const script = `process.on("SIGINT", () => console.log("heard"));
      setInterval(() => {}, 1_000);
      console.log("up");`;
      const session = await TerminalSession.start([process.execPath, "-e", script]);
      await session.waitFor("up");
      session.type(ctrlZ);
      await session.typeUntil(ctrlC, "heard");
      session.signal("SIGTERM");
      expect(await session.exitCode()).toBe(143);
    });

    test("does not restart an application that Ctrl-C terminated", async () => {
      const session = await TerminalSession.start(
        ["sh", "-c", "echo up; exec sleep 100"],
        ["-restart=always"],
      );
      await session.waitFor("up");
      session.type(ctrlC);
      expect(await session.exitCode()).toBe(130);
    });

    test("stops an application outside the foreground with SIGTERM on Ctrl-C", async () => {
      const app = `trap 'exit 4' TERM; trap 'exit 5' INT; echo "up $((6 * 7))"; while :; do sleep 0.05; done`;
      const inner = [process.execPath, gossipdBin, "run", ...agentFlags(), "--", "sh", "-c", app];
      const withoutInput = ["sh", "-c", 'exec "$@" </dev/null', "sh"];
      const session = await TerminalSession.start([...withoutInput, ...inner]);
      await session.waitFor("up 42");
      session.type(ctrlC);
      expect(await session.exitCode()).toBe(4);
    });

    test("passes environment variables whose names are not shell identifiers", async () => {
      const inner = [process.execPath, gossipdBin, "run", ...agentFlags(), "--", "env"];
      const session = await TerminalSession.start(["env", "discovery.type=single node", ...inner]);
      await session.waitFor("discovery.type=single node");
      expect(await session.exitCode()).toBe(0);
    });
  },
);
