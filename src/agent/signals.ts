import type { Settings } from "./config/settings.ts";

/** The signals that the agent handles, with the Go names that Serf prints for them. */
export const signalNames = {
  SIGINT: "interrupt",
  SIGTERM: "terminated",
  SIGHUP: "hangup",
} as const;

export type AgentSignal = keyof typeof signalNames;

export type SignalAction = "leave" | "stop" | "reload";

export interface SignalReceiver {
  handleSignal(signal: AgentSignal): void;
  /** Receives the signals for the application, and those that are ignored. */
  forwardSignal(signal: NodeJS.Signals): void;
  dumpMetrics(): void;
}

/**
 * Forwarded signals that some applications treat as a request to stop. If the application exits
 * soon after one of them, the agent warns that the drain was skipped.
 */
export const possibleStopSignals: readonly NodeJS.Signals[] = [
  "SIGQUIT",
  "SIGUSR1",
  "SIGUSR2",
  "SIGWINCH",
];

/** Signals that the agent forwards to the application. SIGHUP also reloads the agent. */
export const forwardedSignals: readonly NodeJS.Signals[] = [
  "SIGHUP",
  ...possibleStopSignals,
  "SIGALRM",
  "SIGCONT",
];

/** Signals that would end the process. Like Serf, the agent ignores those that it has no use for. */
const unusedSignals = ["SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGXCPU", "SIGIO", "SIGPWR"] as const;

/** Passes the process's signals to `receiver`. Returns the function that removes the listeners. */
export function listenForSignals(receiver: SignalReceiver, hasApplication: boolean): () => void {
  const cleanups: (() => void)[] = [];
  const on = (signal: NodeJS.Signals, listener: () => void): void => {
    process.on(signal, listener);
    cleanups.push(() => process.off(signal, listener));
  };
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
    on(signal, () => receiver.handleSignal(signal));
  if (!hasApplication) on("SIGUSR1", () => receiver.dumpMetrics());
  for (const signal of new Set([...(hasApplication ? forwardedSignals : []), ...unusedSignals]))
    on(signal, () => receiver.forwardSignal(signal));
  return () => {
    for (const remove of cleanups) remove();
  };
}

/**
 * Returns the action for a signal. On SIGTERM gossipd leaves by default, whereas Serf stops without
 * leaving by default.
 */
export function getSignalAction(
  signal: AgentSignal,
  settings: Pick<Settings, "leaveOnTerminate" | "skipLeaveOnInterrupt">,
): SignalAction {
  if (signal === "SIGHUP") return "reload";
  const shouldLeave =
    signal === "SIGINT" ? !settings.skipLeaveOnInterrupt : settings.leaveOnTerminate;
  return shouldLeave ? "leave" : "stop";
}
