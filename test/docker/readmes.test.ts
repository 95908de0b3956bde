// Runs the commands of the examples' READMEs without a pause between them, as when they are pasted.
import { expect, onTestFinished, test } from "vitest";
import { AutoscaleStack } from "./autoscale/stack.ts";
import { buildTimeout } from "./support/engine.ts";
import { ComposeProject } from "./support/project.ts";

const options = { timeout: buildTimeout };

test("cache returns 503 at first, and stores a value after the fix", options, async () => {
  const project = new ComposeProject({ stack: "cache" });
  expect(await start(project)).toContain("503 Service Unavailable");
  await project.runReadmeBlock("mkdir -p");
  // The block ends with doctor, which still reports the other nodes.
  const { cause } = await project.runReadmeBlock("curl -T").catch((error) => error);
  expect(cause.stdout).toContain("# Diagnosing 503 errors");
});

test(
  "autoscale serves, survives a restart, and leaves no container after its clean-up",
  options,
  async () => {
    const { project } = new AutoscaleStack();
    await start(project);
    expect(await project.runReadmeBlock("/services/web/stats")).toMatch(/web-[12]/);
    expect(await project.runReadmeBlock("restart controller")).toMatch(/^web-2 .* alive/m);
    await project.runReadmeBlock("--remove-orphans");
    expect(await project.containers("web")).toEqual([]);
  },
);

test("stateless-ha serves at its virtual IP", options, async () => {
  const project = new ComposeProject({ stack: "stateless-ha" });
  await start(project);
  expect(await project.runReadmeBlock("x-balancer")).toMatch(/^x-balancer: balancer[12]/m);
});

/** Starts a stack that is removed after the test, and returns the output of the README's commands. */
async function start(project: ComposeProject): Promise<string> {
  onTestFinished(async ({ task }) => {
    if (task.result?.state === "fail") process.stderr.write(await project.logs(20));
    await project.down();
  });
  await project.down();
  // An uncached build can take longer than a block of commands may.
  await project.compose("build", "--quiet");
  return await project.runReadmeBlock("up -d --build");
}
