import type { TestContext } from "vitest";
import { docker } from "./engine.ts";

declare module "vitest" {
  interface TaskMeta {
    /** Why the machine cannot run the test. .ci/summarize-tests.js prints it and accepts the skip. */
    notRun?: string;
  }
}

/** Reports the test as not run if the engine can neither limit nor measure a container's memory. */
export async function requireMemoryController(context: TestContext): Promise<void> {
  await requireController(context, "memory", "MemoryLimit");
}

/** Reports the test as not run if the engine cannot limit a container's CPU time. */
export async function requireCpuController(context: TestContext): Promise<void> {
  await requireController(context, "cpu", "CPUCfsQuota");
}

async function requireController(
  { skip, task }: TestContext,
  controller: string,
  infoField: string,
): Promise<void> {
  if ((await docker("info", "--format", `{{.${infoField}}}`)) !== "false") return;
  task.meta.notRun = `the machine does not delegate the ${controller} cgroup controller to Docker`;
  skip(task.meta.notRun);
}
