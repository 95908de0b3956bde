// The commands under "Deploy with Compose" in the deploy guide, for the lab.
import { readShellBlock } from "../../support/docs/doc-pages.ts";

const guide = "docs/guides/rolling-deploys.md";

/** The lab's balancer is the service `ha`. */
export const deployCommands = readShellBlock(guide, "--scale").replace("-T balancer", "-T ha");

export const removeNewContainers = readShellBlock(guide, "{old?}");
