import { expect } from "vitest";
import type { Scenario } from "./compare.ts";
import { type Lab, waitForFileCommand } from "./lab.ts";

/** Starts an agent and triggers one run of `script`, with `input` on stdin. */
async function trigger(lab: Lab, script: string, setUp = ""): Promise<void> {
  await lab.start("a", { handlers: [`user=${script}`], setUp });
  await lab.send("a", "input");
}

/** Observes the lines that a handler writes to descriptor 9. */
const observe = (script: string, setUp?: string) => async (lab: Lab) => {
  await trigger(lab, `exec 9>partial\n${script}\nmv partial result`, setUp);
  const lines = await lab.waitForFile("result");
  return lines.map((line) => line.replaceAll(lab.directory, "LAB"));
};

/** What a handler can find out about its own process. */
export const processScenarios: readonly Scenario[] = [
  {
    title: "a handler has two blocking pipes and none of the agent's descriptors",
    // conda-forge's build of Node.js opens /dev/urandom without close-on-exec.
    run: observe(`
      (exec >&9; cd /proc/$$; find fd/* ! -lname /dev/urandom -printf '%f '; echo; stat -Lc %F fd/[012])
      [ /dev/stdout -ef /dev/stderr ] && echo merged >&9
      for fd in 0 1; do echo "O_NONBLOCK $(($(sed -n 's/^flags:.//p' /proc/$$/fdinfo/$fd) & 04000))" >&9; done`),
    serf: [
      expect.stringMatching(/^0 1 2 /),
      "fifo",
      "fifo",
      "fifo",
      "merged",
      "O_NONBLOCK 0",
      "O_NONBLOCK 0",
    ],
  },
  {
    title: "a handler opens its standard streams by path, and reads to the end twice",
    run: observe(
      "cat /dev/stdin /dev/stdin >&9 && echo >/dev/stdout && echo >/dev/stderr; echo $? >&9",
    ),
    serf: ["input", "0"],
  },
  {
    title: "a handler opens its standard streams as another user",
    run: observe(`setpriv --reuid=65534 --regid=65534 --clear-groups \
      sh -c 'cat /dev/stdin >&9 && echo >/dev/stderr' || echo denied >&9`),
    serf: ["denied"],
    difference: { row: "A handler switches to another user", gossipd: ["input"] },
  },
  {
    title: "a handler starts with no signal blocked or ignored",
    run: observe("grep -E '^Sig(Blk|Ign)' /proc/self/status >&9", "trap '' HUP INT QUIT PIPE"),
    serf: ["SigBlk:\t0000000000000000", "SigIgn:\t0000000000000000"],
  },
  {
    title: "a handler inherits the directory, umask, priority and limits",
    run: observe(
      "{ pwd; umask; nice; grep -v 'open files' /proc/$$/limits; } >&9",
      "umask 027; ulimit -Sc 0; ulimit -Ss 4096; renice -n 1 $$",
    ),
    serf: expect.arrayContaining(["LAB", "0027", expect.stringMatching(/stack size +4194304/)]),
  },
  {
    title: "a handler of an agent with a low soft limit on open files",
    run: observe("{ ulimit -Sn; ulimit -Hn; } >&9", "ulimit -Sn 512; ulimit -Hn 2048"),
    // Go raises the limit as Node.js does, and restores it for children only since 1.19.9.
    serf: [expect.stringMatching(/^(512|2048)$/), "2048"],
    difference: {
      row: "The agent's soft limit on open files is below the hard limit",
      gossipd: ["2048", "2048"],
    },
  },
  {
    title: "the agent receives the signals that it has no use for",
    run: observe(`for signal in USR2 ALRM VTALRM PROF XCPU XFSZ IO PWR PIPE URG WINCH CONT; do
        kill -s $signal $PPID
      done
      serf members -rpc-addr 10.79.0.1:7373 | grep -o alive >&9`),
    serf: ["alive"],
  },
  {
    title: "a handler inherits the environment",
    run: observe(
      "env | grep -v ^SERF_ | sort >&9",
      "export NODE_OPTIONS=--no-deprecation EMPTY= LINES_VALUE='a\nb'",
    ),
    serf: expect.arrayContaining(["NODE_OPTIONS=--no-deprecation", "EMPTY=", "LINES_VALUE=a"]),
  },
  {
    title: "a handler receives the SERF_ variables",
    run: observe("env | sed -n 's/^SERF_\\([^=]*\\).*/\\1/p' | sort | xargs >&9"),
    serf: ["EVENT SELF_NAME SELF_ROLE USER_EVENT USER_LTIME"],
    difference: {
      row: "A handler reads its environment",
      gossipd: ["EVENT RPC_ADDR SELF_NAME SELF_ROLE USER_EVENT USER_LTIME"],
    },
  },
  {
    title: "a handler's parent is the agent, under the name that it was started with",
    run: observe(
      '[ "$(cat /proc/$PPID/comm)" = "$NAME" ]; echo "$? $0" >&9',
      'export NAME=$(basename "$0" .js)',
    ),
    serf: ["0 /bin/sh"],
  },
  {
    title: "a handler's process group",
    run: observe("[ $(ps -o pgid= $$) = $(ps -o pgid= $PPID) ] && echo shared >&9 || echo own >&9"),
    serf: ["shared"],
    difference: {
      row: "The agent's process group receives a signal, such as Ctrl-C",
      gossipd: ["own"],
    },
  },
  {
    title: "a background child keeps the output open, and writes to it later",
    async run(lab) {
      // Longer than the ten seconds for which gossipd holds back the next user event.
      const wait = "for _ in $(seq 300); do [ -e second ] || sleep 0.05; done";
      const child = `${wait}; seq 100000 && ls second >partial; echo $? >>partial; mv partial result`;
      await trigger(lab, `if [ -e first ]; then touch second; else touch first; (${child}) & fi`);
      await lab.send("a", "again");
      return await lab.waitForFile("result");
    },
    serf: ["2"],
    difference: {
      row: "A handler leaves a process that keeps its output open",
      gossipd: ["second", "0"],
    },
  },
  ...[
    { who: "a handler", suffix: "" },
    { who: "a background child", suffix: "&" },
  ].map(
    ({ who, suffix }): Scenario => ({
      title: `${who} writes output after the agent has exited`,
      async run(lab) {
        const write = "seq 100000; echo $? >partial; mv partial result";
        await trigger(lab, `(echo 1 >started; ${waitForFileCommand("go")}; ${write}) ${suffix}`);
        await lab.waitForFile("started");
        await lab.agent("a").stop(60_000, "SIGINT");
        lab.write("go");
        return await lab.waitForFile("result");
      },
      serf: ["141"],
      difference: { row: "A handler writes output after the agent has stopped", gossipd: ["0"] },
    }),
  ),
  {
    title: "a background child with redirected output outlives the handler and the agent",
    async run(lab) {
      await trigger(
        lab,
        `(${waitForFileCommand("go")}; echo alive >result) >/dev/null 2>&1 & echo 1 >started`,
      );
      await lab.waitForFile("started");
      await lab.agent("a").stop(60_000, "SIGINT");
      lab.write("go");
      return await lab.waitForFile("result");
    },
    serf: ["alive"],
  },
  {
    title: "a handler stops its own agent and runs to its end",
    async run(lab) {
      const wait = "while kill -0 $PPID 2>/dev/null; do sleep 0.05; done";
      await trigger(
        lab,
        `reply=$(serf leave -rpc-addr ${lab.host("a").ip}:7373); ${wait}; echo "$reply" >result`,
      );
      return [await lab.agent("a").ended, ...(await lab.waitForFile("result"))];
    },
    serf: ["exit status 0", "Graceful leave complete"],
  },
];
