import { OperatorError } from "../base/errors.js";

/** Nothing listens at the agent's address. The message is Serf's; {@link advice} is for people, on stderr. */
export class NoAgentError extends OperatorError {
  readonly advice: string;

  constructor(message: string, address: string, program: string) {
    super(message);
    this.advice = `No agent runs at ${address}. Start one with "${program} agent", or say where it is: -rpc-addr HOST:PORT\n`;
  }
}

/** What helps against `thrown`, a line of its own; empty if its message says it all. */
export function adviceFor(thrown: unknown): string {
  if (thrown instanceof NoAgentError) return thrown.advice;
  return thrown instanceof Error && thrown.cause !== undefined ? adviceFor(thrown.cause) : "";
}
