import { describe, expect, test } from "vitest";
import { gossipdBin } from "../../src/kit/agent-program.js";
import { freshIp } from "../../src/kit/loopback.js";
import { eventually } from "../../src/kit/waiting.js";
import { Pty } from "../cli/pty.js";
import { missingPrograms } from "../support/programs.js";

const interrupt = "\u0003";
const suspend = "\u001a";

function agentFlags(): string[] {
  const ip = freshIp();
  return [`-bind=${ip}:7946`, `-rpc-addr=${ip}:7373`, "-profile=local", "-log-level=err"];
}

/** An interactive terminal session that runs `gossipd run`. */
class Person {
  readonly #pty: Pty;
  #seen = 0;

  private constructor(pty: Pty) {
    this.#pty = pty;
  }

  static async start(app: readonly string[], flags: readonly string[] = []): Promise<Person> {
    const args = ["run", ...agentFlags(), ...flags, "--", ...app];
    return new Person(await Pty.start(args, {}, { columns: 100, rows: 30 }));
  }

  /** Waits until `text` appears after the previous match. */
  async sees(text: string): Promise<void> {
    await eventually(`${JSON.stringify(text)} is seen`, () => this.#next(text) >= 0, {
      interval: 20,
      timeout: 40_000,
      last: () => this.#pty.output,
    });
    this.#seen = this.#next(text) + text.length;
  }

  #next(text: string): number {
    return this.#pty.output.indexOf(text, this.#seen);
  }

  /**
   * Types `keys` repeatedly until `text` appears, because input is lost while the foreground
   * process group changes.
   */
  async insists(keys: string, text: string): Promise<void> {
    const isAnswered = (): boolean => {
      this.types(keys);
      return this.#next(text) >= 0;
    };
    await eventually(`${JSON.stringify(text)} is seen`, isAnswered, {
      interval: 200,
      timeout: 40_000,
    });
  }

  types(keys: string): void {
    this.#pty.press(keys);
  }

  signals(name: NodeJS.Signals): void {
    this.#pty.signal(name);
  }

  async leavesWith(): Promise<number> {
    return (await this.#pty.ended()).code;
  }
}

describe.skipIf(missingPrograms("script", "stty", "ps", "bash").length > 0)(
  "gossipd run in a terminal",
  () => {
    const shell = ["bash", "--norc", "--noprofile", "-i"];

    test("supports job control in an interactive shell and exits with its status", async () => {
      const person = await Person.start(shell);
      person.types("sh -c 'echo first $((40 + 2)); exec sleep 100'\r");
      await person.sees("first 42");
      person.types(interrupt);
      await person.sees("^C");
      person.types("sh -c 'echo second $((40 + 2)); exec sleep 100'\r");
      await person.sees("second 42");
      person.types(suspend);
      await person.sees("Stopped");
      // Bash refuses to exit while it has a stopped job.
      person.types("kill -KILL %1; disown -a; : < /dev/tty && echo has $((40 + 2))\r");
      await person.sees("has 42");
      person.types("exit 5\r");
      expect(await person.leavesWith()).toBe(5);
    });

    test("stops an interactive shell that ignores SIGTERM with SIGHUP", async () => {
      const person = await Person.start(shell, ["-stop-timeout=100s"]);
      person.types("echo up $((40 + 2))\r");
      await person.sees("up 42");
      person.signals("SIGTERM");
      expect(await person.leavesWith()).toBe(129);
    });

    test("resumes an application that is suspended with Ctrl-Z", async () => {
      const deaf = `process.on("SIGINT", () => console.log("heard"));
      setInterval(() => {}, 1_000);
      console.log("up");`;
      const person = await Person.start([process.execPath, "-e", deaf]);
      await person.sees("up");
      person.types(suspend);
      await person.insists(interrupt, "heard");
      person.signals("SIGTERM");
      expect(await person.leavesWith()).toBe(143);
    });

    test("does not restart an application that Ctrl-C terminated", async () => {
      const person = await Person.start(
        ["sh", "-c", "echo up; exec sleep 100"],
        ["-restart=always"],
      );
      await person.sees("up");
      person.types(interrupt);
      expect(await person.leavesWith()).toBe(130);
    });

    test("passes environment variables whose names are not shell identifiers", async () => {
      const inner = [process.execPath, gossipdBin, "run", ...agentFlags(), "--", "env"];
      const person = await Person.start(["env", "discovery.type=single node", ...inner]);
      await person.sees("discovery.type=single node");
      expect(await person.leavesWith()).toBe(0);
    });
  },
);
