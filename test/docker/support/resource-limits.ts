import type { TestContext } from "vitest";
import { docker } from "./engine.js";

declare module "vitest" {
  interface TaskMeta {
    /** Why the machine cannot run the test. .ci/summarize-tests.js prints it and accepts the skip. */
    notRun?: string;
  }
}

/** Reports the test as not run if the engine can neither limit nor measure a container's memory. */
export async function requireMemoryController({ skip, task }: TestContext): Promise<void> {
  if ((await docker("info", "--format", "{{.MemoryLimit}}")) !== "false") return;
  task.meta.notRun = "the machine does not delegate the memory cgroup controller to Docker";
  skip(task.meta.notRun);
}
