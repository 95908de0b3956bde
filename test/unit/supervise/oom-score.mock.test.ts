import { readFileSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { ApplicationProcess } from "../../../src/supervise/application.ts";
import { computeOomScore, withApplicationOomScore } from "../../../src/supervise/oom-score.ts";
import { Watchdog } from "../../../src/supervise/watchdog.ts";
import { readCgroupHardMemoryLimit } from "../../../src/system/processes/cgroup-memory.ts";

const readOwnScore = () => readFileSync("/proc/self/oom_score_adj", "utf8");

vi.mock("../../../src/system/processes/cgroup-memory.ts");

test.for([
  { inherited: 0, limitBytes: 200, score: 250 },
  { inherited: 0, limitBytes: 700, score: 72 },
  { inherited: -500, limitBytes: 200, score: -250 },
  { inherited: 900, limitBytes: 200, score: 1_000 },
  { inherited: -1_000, limitBytes: 200, score: -1_000 },
  { inherited: 0, limitBytes: 0, score: 0 },
  { inherited: 0, limitBytes: 2 ** 63, score: 0 },
])(
  "raises a score of $inherited to $score for an agent of 50 bytes under a limit of $limitBytes",
  ({ inherited, limitBytes, score }) => {
    expect(computeOomScore(inherited, { agentBytes: 50, limitBytes, hostBytes: 8_000 })).toBe(
      score,
    );
  },
);

test.runIf(process.platform === "linux")(
  "under a limit, starts the application with the raised score, and keeps the agent's",
  async () => {
    vi.mocked(readCgroupHardMemoryLimit).mockReturnValue(1);
    const before = readOwnScore();
    const watchdog = new Watchdog();
    onTestFinished(() => watchdog.close());
    const args = ["-c", 'read -r score </proc/self/oom_score_adj; [ "$score" = 1000 ]'];
    const { ended } = new ApplicationProcess(
      { program: "/bin/sh", args, environment: {} },
      watchdog,
    );
    expect(readOwnScore()).toBe(before);
    expect(await ended).toEqual({ kind: "exited", status: 0 });
  },
);

test.runIf(process.platform === "linux")(
  "keeps the score under a limit at which nothing is killed, such as ulimit -v",
  () => {
    vi.mocked(readCgroupHardMemoryLimit).mockReturnValue(undefined);
    const constrainedMemory = vi.spyOn(process, "constrainedMemory").mockReturnValue(1);
    onTestFinished(() => constrainedMemory.mockRestore());
    expect(withApplicationOomScore(readOwnScore)).toBe(readOwnScore());
  },
);
