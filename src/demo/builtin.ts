import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { shellQuoted } from "../base/shell-words.js";
import { Program } from "../kit/program.js";
import { ask, type DemoProxy, type Listen, startBound } from "./load-balancer.js";
import { demoProgram, packageRoot, type Workshop } from "./workshop.js";

/** Starts the built-in balancer as a process of its own. */
export async function startBuiltin(workshop: Workshop, listen: Listen): Promise<DemoProxy> {
  const { ip, port, statusPort } = listen;
  const list = workshop.file("backends");
  writeFileSync(list, "");
  const args = [demoProgram, "balancer", ip, String(port), String(statusPort), list];
  const child = new Program("built-in balancer", [process.execPath, ...args], { leadsGroup: true });
  await child.becomes("is ready", () => child.stdout.includes("listening"), startBound);
  return {
    title: "The demo's own balancer",
    handler: {
      command: `*=${shellQuoted(join(packageRoot, "src", "demo", "builtin.sh"))}`,
      env: {
        BACKENDS: join(packageRoot, "handlers", "backends.sh"),
        BALANCER_LIST: list,
        BALANCER_PID: String(child.pid),
      },
    },
    written: list,
    served: async () => {
      const text = await ask(ip, statusPort, "/");
      return text?.split("\n").filter((line) => line !== "");
    },
  };
}
