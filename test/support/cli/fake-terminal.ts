import type { Terminal, TerminalScreen, TerminalScreenListener } from "../../../src/cli/command.ts";

/** A `Terminal` that records its output. */
export class FakeTerminal implements Terminal {
  readonly program: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  stderrColumns: number | undefined;
  useColours = false;
  /** The screen that `screen()` returns. Undefined simulates a non-interactive terminal. */
  display: FakeScreen | undefined;
  stdout = "";
  stderr = "";
  /** Simulates SIGINT by calling the most recently registered handler. */
  interrupt: () => void = () => {};
  /** Number of SIGINT handlers that the command has registered. */
  interruptHandlerCount = 0;

  constructor(env: Readonly<Record<string, string | undefined>> = {}, program = "gossipd") {
    this.env = env;
    this.program = program;
  }

  out(text: string | Uint8Array): void {
    this.stdout += typeof text === "string" ? text : Buffer.from(text).toString();
  }

  err(text: string): void {
    this.stderr += text;
  }

  onInterrupt(handler: () => void): void {
    this.interrupt = handler;
    this.interruptHandlerCount += 1;
  }

  onTerminate(): void {}

  enableLogMode(): void {}

  screen(): Promise<TerminalScreen | undefined> {
    return Promise.resolve(this.display);
  }
}

/** A `TerminalScreen` through which tests send key presses and resize events. */
export class FakeScreen implements TerminalScreen {
  columns = 80;
  rows = 10;
  /** Undefined while the screen is not open. */
  listener: TerminalScreenListener | undefined;

  open(listener: TerminalScreenListener): () => void {
    this.listener = listener;
    return () => {
      this.listener = undefined;
    };
  }
}
