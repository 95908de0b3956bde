import { formatAddress } from "../base/address.js";
import { deferred } from "../base/deferred.js";
import {
  asOperatorError,
  type OperatorError,
  withPrefix,
  withPrefixAsync,
} from "../base/errors.js";
import type { Warn } from "../base/trailing-data.js";
import { type Millis, seconds } from "../base/units.js";
import { Agent } from "./agent.js";
import { type Config, type Given, loadConfig } from "./config/config.js";
import { refuseAtOnce } from "./config/faults.js";
import type { Settings } from "./config/settings.js";
import type { AgentContext } from "./context.js";
import { readAgentFiles } from "./disk/agent-files.js";
import { Logs } from "./log/logs.js";
import type { Syslog } from "./log/syslog.js";
import { failureList } from "./net/join-targets.js";
import type { Companion } from "./part.js";
import { planAgent } from "./preflight/plan.js";
import type { CompanionMaker } from "./services/supervision.js";

/** The signals that the agent handles, with the Go names that Serf prints for them. */
const signalNames = { SIGINT: "interrupt", SIGTERM: "terminated", SIGHUP: "hangup" } as const;

export type AgentSignal = keyof typeof signalNames;

export type Reaction = "leave" | "stop" | "reload";

/**
 * How the agent exited: after a graceful leave, stopped by a signal without leaving, or with an
 * error.
 */
type AgentEnd = "left" | "stopped" | "failed";

/** Maximum time to wait for the leave broadcast. */
const leaveLimit: Millis = seconds(3);

/** Matches the startup error for a gossip or RPC port that is in use, usually by another agent. */
const agentPortTaken = "GOSSIPD_ERR_AGENT_ADDRESS_IN_USE";
const portsAdvice =
  "Another agent may run here. Give this one ports of its own: -bind 127.0.0.1:7947 -rpc-addr 127.0.0.1:7374";

/**
 * A second SIGINT within this window is treated as a duplicate. No user presses Ctrl-C twice this
 * quickly.
 */
const echoTime: Millis = 50;

/**
 * If the application exits within this window after a forwarded signal, the exit is attributed to
 * that signal.
 */
const blameTime: Millis = seconds(10);

/** Signals that stop some applications but have a different meaning for others. */
const stopsSome: readonly NodeJS.Signals[] = ["SIGQUIT", "SIGUSR1", "SIGUSR2"];

/** Signals that the agent forwards to the application. SIGHUP also reloads the agent. */
const passedOn = ["SIGHUP", ...stopsSome, "SIGALRM", "SIGWINCH", "SIGCONT"] as const;

/** The program name and output streams of the agent's process. */
export interface AgentTerminal {
  /** The name that the program was invoked with. */
  readonly program: string;
  /** Writes `text` to stdout verbatim. */
  out(text: string): void;
  /** Writes `text` to stderr verbatim. */
  err(text: string): void;
}

/**
 * Runs an agent until it is asked to stop or the application created by `createApp` exits. Resolves
 * with the process exit code.
 */
export async function runAgent(
  given: Given,
  terminal: AgentTerminal,
  make?: CompanionMaker,
): Promise<number> {
  const life = new AgentRun(given, terminal);
  const removals: (() => void)[] = [];
  const on = (signal: NodeJS.Signals, listener: () => void): void => {
    process.on(signal, listener);
    removals.push(() => process.off(signal, listener));
  };
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
    on(signal, () => life.handle(signal));
  // Always handle SIGUSR1, because Node.js opens a debugger port if there is no listener.
  if (make === undefined) on("SIGUSR1", () => terminal.err(life.dumpMetrics()));
  else for (const signal of passedOn) on(signal, () => life.passOn(signal));
  const code = await life.run(make);
  for (const remove of removals) remove();
  return code;
}

/**
 * Drives one agent from startup to shutdown, handles signals and prints progress to the terminal.
 */
class AgentRun {
  readonly #given: Given;
  readonly #terminal: AgentTerminal;
  /** Prints directly instead of logging, so that no log level hides the warning. */
  readonly #warn: Warn = (warning) => this.#say(warning);
  readonly #outcome = deferred<AgentEnd>();
  /** Whether the outcome has been decided and shutdown is in progress. */
  #isOver = false;
  #interruptedAt = Number.NEGATIVE_INFINITY;
  /**
   * Whether a signal has started a graceful leave. A second signal then forces an immediate
   * shutdown.
   */
  #isTold = false;
  #passedOn: { readonly signal: NodeJS.Signals; readonly at: number } | undefined;
  #agent: Agent | undefined;
  #companion: Companion | undefined;
  #syslog: Syslog | undefined;

  constructor(given: Given, terminal: AgentTerminal) {
    this.#given = given;
    this.#terminal = terminal;
  }

  /** Starts the agent, waits for the outcome, stops the agent, and resolves with the exit code. */
  async run(make: CompanionMaker | undefined): Promise<number> {
    this.#start(make).catch((thrown: unknown) => this.#refuseStart(asOperatorError(thrown)));
    const outcome = await this.#outcome.promise;
    const agent = this.#agent;
    await agent?.stop();
    this.#syslog?.close();
    return exitCode(outcome, agent?.isLeaving === true, this.#companion);
  }

  async #start(make: CompanionMaker | undefined): Promise<void> {
    const { program } = this.#terminal;
    const title = program.slice(0, 1).toUpperCase() + program.slice(1);
    const config = this.#loadConfig();
    const logs = new Logs(config.settings.logLevel, (text) => this.#terminal.out(text));
    if (config.settings.enableSyslog) await this.#openSyslog(config.settings, logs);
    const companion = make?.(config.settings);
    const plan = await planAgent(config, this.#warn);
    if (this.#isOver) return;
    for (const notice of plan.notices) this.#say(notice);
    this.#say(`Starting ${title} agent...`);
    const failedTo = (what: string): string => `Failed to ${what} the ${title} agent`;
    const files = withPrefix(failedTo("setup"), () => readAgentFiles(config.settings, this.#warn));
    const exit = (outcome: AgentEnd): void => {
      logs.open();
      this.#end(outcome);
    };
    const rpcServed = (): void => this.#say(`Starting ${title} agent RPC...`);
    const host = { plan, files, logs, title, exit, rpcServed, companion, hasProcess: true };
    const agent = await withPrefixAsync(failedTo("start"), () => Agent.start(host));
    this.#agent = agent;
    // Honor a signal that arrived while the agent was still starting.
    if (this.#isOver) return await agent.stop();
    await agent.serve();
    if (this.#isOver) return;
    this.#say(`${title} agent running!`);
    for (const line of bannerLines(agent.context)) this.#tell(line);
    // Do not start the application if a leave was requested during startup.
    if (!agent.isLeaving) this.#companion = companion;
    await this.#enter(agent, logs);
  }

  async #enter(agent: Agent, logs: Logs): Promise<void> {
    const { replayOnJoin, startJoin } = agent.context.live.settings;
    if (startJoin.length > 0) this.#say(`Joining cluster...(replay: ${replayOnJoin})`);
    const outcome = await agent.enter(() => this.#companionEnded(agent));
    if (outcome?.contacted === 0) this.#say(failureList(outcome.failures));
    else if (outcome !== undefined)
      this.#tell(`Join completed. Synced with ${outcome.contacted} initial agents`);
    // A leave or stop requested during the join takes precedence over the join's outcome.
    if (agent.isLeaving || this.#isOver) return;
    if (outcome?.contacted !== 0) {
      this.#tell("");
      this.#say("Log data will now stream in as it occurs:");
      this.#tell("");
    } else this.#end("failed");
    logs.open();
  }

  #loadConfig(): Config {
    const config = loadConfig(this.#given, refuseAtOnce, this.#warn);
    for (const warning of config.warnings) this.#say(warning);
    return config;
  }

  async #openSyslog({ syslogFacility }: Settings, logs: Logs): Promise<void> {
    const { Syslog } = await import("./log/syslog.js");
    const syslog = await Syslog.open(syslogFacility);
    logs.copyTo((level, text) => syslog.write(level, text));
    this.#syslog = syslog;
  }

  #refuseStart({ code, message }: OperatorError): void {
    this.#say(message);
    if (code === agentPortTaken) this.#say(portsAdvice);
    if (this.#agent?.isLeaving !== true) this.#end("failed");
  }

  #companionEnded(agent: Agent): void {
    agent.context.logs.open();
    this.#leave(agent, "The application has ended, leaving...");
    // Container images such as nginx and HAProxy use a STOPSIGNAL that we only forward. Warn that
    // the drain was skipped.
    const passed = this.#passedOn;
    if (passed === undefined || performance.now() - passed.at > blameTime) return;
    const { signal } = passed;
    this.#say(
      `Warning: it ended after ${signal}, which is passed on to it: no load balancer was told before. If that is how it is stopped (STOPSIGNAL of its image), give -stop-signal ${signal.slice(3)}`,
    );
  }

  #reload(agent: Agent): void {
    this.#say("Reloading configuration...");
    try {
      const fault = agent.reload(this.#loadConfig(), this.#warn);
      if (fault !== undefined) this.#say(fault);
    } catch (error) {
      this.#say(asOperatorError(error).message);
      this.#say("Failed to reload configs");
    }
  }

  /**
   * Forwards a signal to the application. The configured stop signal is handled like SIGTERM
   * instead.
   */
  passOn(signal: NodeJS.Signals): void {
    const companion = this.#companion;
    if (companion === undefined) return;
    if (signal !== companion.stopSignal) {
      companion.signal(signal);
      if (stopsSome.includes(signal)) this.#passedOn = { signal, at: performance.now() };
    } else if (signal !== "SIGHUP") this.handle("SIGTERM");
  }

  /** Returns the metrics dump, or an empty string if the agent has not started. */
  dumpMetrics(): string {
    return this.#agent?.context.metrics.dump() ?? "";
  }

  handle(signal: AgentSignal): void {
    if (signal === "SIGINT" && this.#isEcho()) return;
    this.#say(`Caught signal: ${signalNames[signal]}`);
    const agent = this.#agent;
    if (agent === undefined) {
      this.#end("failed");
      return;
    }
    // Startup may still be in progress. Stop buffering the log so that the shutdown is visible.
    agent.context.logs.open();
    const reaction = reactionTo(signal, agent.context.live.settings);
    if (reaction === "reload") this.#reload(agent);
    // A signal during shutdown forces an immediate exit.
    else if (this.#isOver) process.exit(1);
    else if (this.#isTold) {
      this.#companion?.kill();
      this.#end("failed");
    } else if (reaction === "stop") this.#end("stopped");
    else {
      this.#isTold = true;
      this.#leave(agent, "Gracefully shutting down agent...");
    }
  }

  /**
   * Detects a duplicate SIGINT. Ctrl-C goes to every process in the foreground group, and an init
   * process in that group forwards it again.
   */
  #isEcho(): boolean {
    const last = this.#interruptedAt;
    this.#interruptedAt = performance.now();
    return this.#interruptedAt - last < echoTime;
  }

  /** Leaves the cluster and exits once the leave has been broadcast or has timed out. */
  #leave(agent: Agent, why: string): void {
    this.#say(why);
    void agent.leave(leaveLimit).then((isKnown) => this.#end(isKnown ? "left" : "failed"));
  }

  #end(outcome: AgentEnd): void {
    this.#isOver = true;
    this.#outcome.resolve(outcome);
  }

  #say(text: string): void {
    this.#terminal.out(`==> ${text}\n`);
  }

  #tell(text: string): void {
    this.#terminal.out(text === "" ? "\n" : `    ${text}\n`);
  }
}

/**
 * Returns the action for a signal. On SIGTERM gossipd leaves by default, whereas Serf stops without
 * leaving by default.
 */
export function reactionTo(
  signal: AgentSignal,
  settings: Pick<Settings, "leaveOnTerminate" | "skipLeaveOnInterrupt">,
): Reaction {
  if (signal === "SIGHUP") return "reload";
  const leaves = signal === "SIGINT" ? !settings.skipLeaveOnInterrupt : settings.leaveOnTerminate;
  return leaves ? "leave" : "stop";
}

/**
 * Returns the process exit code. The application's exit status is used unless the agent failed
 * before a leave was requested.
 */
function exitCode(outcome: AgentEnd, isLeaving: boolean, companion: Companion | undefined): number {
  if (companion === undefined) return outcome === "left" ? 0 : 1;
  if (outcome !== "failed") return companion.status ?? 0;
  return isLeaving ? (companion.status ?? 1) : 1;
}

/** Returns the startup banner. Labels are aligned as in Serf. */
function bannerLines({ address, files, live, names, served }: AgentContext): string[] {
  const { settings } = live;
  const { discover } = settings;
  return [
    `                  Node name: '${settings.nodeName}'`,
    `                  Bind addr: '${formatAddress(address.bound)}'`,
    `Advertise addr: '${formatAddress(address.advertised)}'`,
    `                   RPC addr: '${settings.rpcAddr}'`,
    ...served.http.map((where) => `                  HTTP addr: '${where}'`),
    ...names.addresses.map((where) => `                   DNS addr: '${where}'`),
    `                  Encrypted: ${files.keyring !== undefined}`,
    `                   Snapshot: ${settings.snapshotPath !== ""}`,
    `                    Profile: ${settings.profile}`,
    `Message Compression Enabled: ${settings.compression}`,
    ...(discover === "" ? [] : [`               mDNS cluster: ${discover}`]),
  ];
}
