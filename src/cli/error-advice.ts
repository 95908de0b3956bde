import { OperatorError, type OperatorErrorOptions } from "../base/errors.ts";
import type { Terminal } from "./command.ts";
import { printHints } from "./hints/print-hints.ts";

/** A `remedy` is part of the error and is always printed, whereas a `hint` needs a terminal. */
export interface ErrorAdvice {
  readonly kind: "remedy" | "hint";
  readonly text: string;
}

/** An error whose message matches Serf's, so its advice is printed separately to stderr. */
export class AdvisedError extends OperatorError {
  readonly advice: ErrorAdvice;

  constructor(message: string, advice: ErrorAdvice, options?: OperatorErrorOptions) {
    super(message, options);
    this.advice = advice;
  }
}

/** Returns the advice attached to `error` or to one of its causes. */
export function findErrorAdvice(error: unknown): ErrorAdvice | undefined {
  if (error instanceof AdvisedError) return error.advice;
  return error instanceof Error ? findErrorAdvice(error.cause) : undefined;
}

export function printErrorAdvice(terminal: Terminal, error: unknown): void {
  const advice = findErrorAdvice(error);
  if (advice === undefined) return;
  if (advice.kind === "hint") printHints(terminal, [advice.text]);
  else terminal.err(`${advice.text}\n`);
}
