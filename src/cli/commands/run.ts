import { runAgent } from "../../agent/run-agent.js";
import { createAppFactory } from "../../agent/services/supervised-app.js";
import { UsageError } from "../argv.js";
import type { Command } from "../command.js";
import { warnIfPidOne } from "../pid-one.js";
import { agentOptions, applicationOptions, toConfigInputs } from "./agent.js";

export const runCommand: Command = {
  name: "run",
  usage: "[options] [agent options] -- APP [ARGS...]",
  description:
    "Runs an application together with an agent, a member of the cluster that stands for it: the " +
    "main process of a container. Others see the application as ready when it is, and load " +
    "balancers send nothing more before it is stopped.",
  options: [...applicationOptions, ...agentOptions],
  tail: "application",
  epilogue: `The application:

  Gets standard input, output and error as they are; what gossipd itself has to
  say goes to standard error. It leads a process group of its own, and what it
  leaves running in that is ended with it. SERF_RPC_ADDR in its environment
  names the agent, so that it can call gossipd, and RUN_BY_GOSSIPD marks what
  one start has started; the agent's secrets are not there. gossipd exits with
  its status, 128 and the number of the signal that ended it, 127 if there is no
  such program and 126 if it is none.

The tag "state":

  starting until all checks have passed, also while the application is started
  again; without a check until it runs. Then ready. Load balancers send requests
  to ready members alone. "maint" and "drain" have the last word, until "ready".

Signals:

  TERM, INT and the stop signal: the member says draining, load balancers
  confirm that they send nothing here any more (-drain-timeout, -stop-delay),
  the application is told to end (-stop-signal, -stop-timeout), then the member
  leaves. Sent once more they kill the application at once. An application that
  ends by itself and is not started again ends its member, too.
  HUP is for both: the agent reads its configuration again, the application does
  what it does. QUIT, USR1, USR2, ALRM, WINCH and CONT are the application's.
  An image whose STOPSIGNAL is one of these (nginx: QUIT, HAProxy: USR1, Apache:
  WINCH) needs it as -stop-signal, or nothing is drained when it is stopped.

At a terminal (docker run -it):

  The application is in front of it, as without gossipd: a shell has its jobs,
  and ctrl-C reaches the program that runs there, not gossipd. So nothing is
  drained, and an application that ctrl-C has ended is not started again; TERM
  drains as elsewhere. -log-level err keeps the agent's lines out of a shell.

Configuration:

  Every flag has a key and a variable, as those of the agent have: check_http is
  GOSSIPD_CHECK_HTTP. Of several checks each is a line of the variable, and all
  have to pass. "gossipd agent -h" tells more.`,
  run: async (args, terminal) => {
    const [program, ...rest] = args.positionals;
    if (program === undefined || program === "") {
      throw new UsageError("Say which application to run: gossipd run [options] -- APP [ARGS...]");
    }
    const err = (text: string): void => terminal.err(text);
    warnIfPidOne(err);
    terminal.enableLogMode();
    const agentOutput = { program: terminal.program, out: err, err };
    return await runAgent(
      toConfigInputs(args, terminal),
      agentOutput,
      createAppFactory(program, rest),
    );
  },
};
