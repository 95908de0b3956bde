import { formatAddress } from "../base/address.js";
import { deferred } from "../base/deferred.js";
import { asFault, introduce, type OperatorError, withPrefix } from "../base/errors.js";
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

/** The signals that an agent understands, by what Go and so Serf's users call them. */
const signalNames = { SIGINT: "interrupt", SIGTERM: "terminated", SIGHUP: "hangup" } as const;

export type AgentSignal = keyof typeof signalNames;

export type Reaction = "leave" | "stop" | "reload";

/** How a run ends: the others know of its leave, a signal stops it without one, or something has failed. */
type AgentEnd = "left" | "stopped" | "failed";

/** A leave that takes longer is cut off. */
const leaveLimit: Millis = seconds(3);

/** How the start fails where the ports of gossip or RPC are taken, mostly by another agent. */
const agentPortTaken = "GOSSIPD_ERR_AGENT_ADDRESS_IN_USE";
const portsAdvice =
  "Another agent may run here. Give this one ports of its own: -bind 127.0.0.1:7947 -rpc-addr 127.0.0.1:7374";

/** No operator types a second ctrl-C so soon. */
const echoTime: Millis = 50;

/** An application that ends so soon after a signal is taken to have ended by it. */
const blameTime: Millis = seconds(10);

/** Signals that end some applications, and mean something else to others. */
const stopsSome: readonly NodeJS.Signals[] = ["SIGQUIT", "SIGUSR1", "SIGUSR2"];

/** The signals that the agent passes on to its application. SIGHUP is for both. */
const passedOn = ["SIGHUP", ...stopsSome, "SIGALRM", "SIGWINCH", "SIGCONT"] as const;

/** The process as the agent sees it. */
export interface AgentTerminal {
  /** The name under which the program was called. */
  readonly program: string;
  /** Writes `text` to stdout as it is. */
  out(text: string): void;
  /** Writes `text` to stderr as it is. */
  err(text: string): void;
}

/**
 * Runs an agent until it is told to end, or the companion that it has by `make` has ended; resolves with
 * the exit code.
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
  // Without a listener for SIGUSR1 Node.js would open a debugger port.
  if (make === undefined) on("SIGUSR1", () => terminal.err(life.dumpMetrics()));
  else for (const signal of passedOn) on(signal, () => life.passOn(signal));
  const code = await life.run(make);
  for (const remove of removals) remove();
  return code;
}

/** One agent from its start to its end, in that order, and what the operator sees of it. */
class AgentRun {
  readonly #given: Given;
  readonly #terminal: AgentTerminal;
  /** Prints directly instead of logging, so that no log level hides the warning. */
  readonly #warn: Warn = (warning) => this.#say(warning);
  readonly #outcome = deferred<AgentEnd>();
  /** The outcome is known, and what is left is being ended. */
  #isOver = false;
  #interruptedAt = Number.NEGATIVE_INFINITY;
  /** Whether a signal has told the agent to leave: a second one does not wait for that. */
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
    this.#start(make).catch((thrown: unknown) => this.#refuseStart(asFault(thrown)));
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
    const agent = await introduce(failedTo("start"), () => Agent.start(host));
    this.#agent = agent;
    // A signal that came before there was an agent had nothing to stop.
    if (this.#isOver) return await agent.stop();
    await agent.serve();
    if (this.#isOver) return;
    this.#say(`${title} agent running!`);
    for (const line of bannerLines(agent.context)) this.#tell(line);
    // An agent that is told to leave this early does not start its application.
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
    // An operator who told the agent to end meanwhile has the last word.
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
    // Images of nginx, HAProxy and others are stopped by a signal that means something else elsewhere.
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
      this.#say(asFault(error).message);
      this.#say("Failed to reload configs");
    }
  }

  /** A signal for the companion, unless it is what ends that. */
  passOn(signal: NodeJS.Signals): void {
    const companion = this.#companion;
    if (companion === undefined) return;
    if (signal !== companion.stopSignal) {
      companion.signal(signal);
      if (stopsSome.includes(signal)) this.#passedOn = { signal, at: performance.now() };
    } else if (signal !== "SIGHUP") this.handle("SIGTERM");
  }

  /** Empty before the agent runs. */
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
    // The start may still be under way, and what comes now belongs to the log.
    agent.context.logs.open();
    const reaction = reactionTo(signal, agent.context.live.settings);
    if (reaction === "reload") this.#reload(agent);
    // The operator who sends a second signal does not want to wait any longer.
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

  /** A ctrl-C reaches every process in front of a terminal, and an init there passes it on once more. */
  #isEcho(): boolean {
    const last = this.#interruptedAt;
    this.#interruptedAt = performance.now();
    return this.#interruptedAt - last < echoTime;
  }

  /** The run ends when the others know that the agent leaves, or have not heard it in time. */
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

/** On SIGTERM the agent leaves unless it is told not to; Serf stops unless it is told to leave. */
export function reactionTo(
  signal: AgentSignal,
  settings: Pick<Settings, "leaveOnTerminate" | "skipLeaveOnInterrupt">,
): Reaction {
  if (signal === "SIGHUP") return "reload";
  const leaves = signal === "SIGINT" ? !settings.skipLeaveOnInterrupt : settings.leaveOnTerminate;
  return leaves ? "leave" : "stop";
}

/** The status of an application counts, unless the agent failed before it was told to leave. */
function exitCode(outcome: AgentEnd, isLeaving: boolean, companion: Companion | undefined): number {
  if (companion === undefined) return outcome === "left" ? 0 : 1;
  if (outcome !== "failed") return companion.status ?? 0;
  return isLeaving ? (companion.status ?? 1) : 1;
}

/** What an agent says about itself when it runs; a label ends where Serf's ends. */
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
