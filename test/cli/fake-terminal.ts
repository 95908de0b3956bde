import type { Screen, ScreenUser, Terminal } from "../../src/cli/command.js";

/** A `Terminal` that records its output. */
export class FakeTerminal implements Terminal {
  readonly program: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  errColumns: number | undefined;
  outColours = false;
  /** The screen that `screen()` returns. Undefined simulates a non-interactive terminal. */
  display: FakeScreen | undefined;
  stdout = "";
  stderr = "";
  /** Simulates SIGINT by calling the most recently registered handler. */
  interrupt: () => void = () => {};
  /** Number of SIGINT handlers that the command has registered. */
  interrupts = 0;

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

  onInterrupt(run: () => void): void {
    this.interrupt = run;
    this.interrupts += 1;
  }

  onTerminate(): void {}

  outliveReaders(): void {}

  screen(): Promise<Screen | undefined> {
    return Promise.resolve(this.display);
  }
}

/** A `Screen` through which tests send key presses and resize events. */
export class FakeScreen implements Screen {
  columns = 80;
  rows = 10;
  /** Undefined while the screen is not open. */
  user: ScreenUser | undefined;

  open(user: ScreenUser): () => void {
    this.user = user;
    return () => {
      this.user = undefined;
    };
  }
}
