import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { gossipPort } from "../../../support/harness/agent-process.ts";
import { freshIp } from "../../../support/harness/loopback.ts";

const src = new URL("../../../../src/", import.meta.url);

/** Runs a module in a process of its own, because the spares are global. Returns what it has printed. */
async function evaluate(body: string): Promise<string> {
  const source = `import fs from "node:fs";
import { takePipes } from "${src}system/subprocess/anonymous-pipes.ts";
const listPipes = () => fs.readdirSync("/proc/self/fd").filter((fd) => {
  try { return fs.readlinkSync("/proc/self/fd/" + fd).startsWith("pipe:"); } catch { return false; }
});
const inherited = listPipes();
const listSpares = () => listPipes().filter((fd) => !inherited.includes(fd));
async function usePipe() {
  const [{ readFd, writeFd }] = await takePipes(1);
  fs.writeSync(writeFd, "data");
  fs.closeSync(writeFd);
  const data = fs.readFileSync(readFd, "utf8");
  fs.closeSync(readFd);
  return data;
}
// The fourth pipe is the first of a batch of four.
const createSpares = async () => { for (let n = 0; n < 4; n++) await usePipe(); };
${body}`;
  const run = promisify(execFile);
  return (await run(process.execPath, ["--input-type=module", "-e", source])).stdout;
}

describe.runIf(process.platform === "linux")("spare pipes", () => {
  test("outlast a quiet spell until the last embedded agent has stopped", async () => {
    const options = [freshIp(), freshIp()].map((ip) => ({ name: ip, bind: `${ip}:${gossipPort}` }));
    const body = `const { Agent } = await import("${src}lib/index.ts");
const agents = await Promise.all(${JSON.stringify(options)}.map((it) => Agent.start(it)));
inherited.push(...listPipes());
await createSpares();
// Timers with the same delay fire in order, so the spares' own timer has fired after this one.
await new Promise((resolve) => setTimeout(resolve, 5_000));
const counts = [listSpares().length];
for (const agent of agents) {
  await agent.stop();
  counts.push(listSpares().length);
}
console.log(counts.join());`;
    expect(await evaluate(body)).toBe("3,3,0\n");
  });

  test("are opened with O_PATH, so that their buffers do not count towards the user's limit", async () => {
    const body = `await createSpares();
for (const fd of listSpares()) console.log(fs.readFileSync("/proc/self/fdinfo/" + fd, "utf8"));`;
    const flags = (await evaluate(body)).match(/(?<=^flags:\s+)\d+$/gm);
    // O_PATH | O_CLOEXEC
    expect(flags).toEqual(Array(3).fill("012000000"));
  });

  test("occupy no more descriptors than a batch", async () => {
    const body = `let most = 0;
for (let n = 0; n < 150; n++) {
  await usePipe();
  most = Math.max(most, listSpares().length);
}
console.log(String(most));`;
    expect(Number(await evaluate(body))).toBeLessThan(30);
  });

  test.runIf(process.getuid?.() === 0)("work after the process has dropped root", async () => {
    const body = "await createSpares(); process.setuid(65_534); console.log(await usePipe());";
    expect(await evaluate(body)).toBe("data\n");
  });
});
