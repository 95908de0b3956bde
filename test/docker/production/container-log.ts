import { spawn } from "node:child_process";
import { once } from "node:events";

/** Follows a container's log, which a deploy would otherwise delete with the container. */
export class ContainerLog {
  /** Resolves with the whole log when the container has stopped. */
  readonly ended: Promise<string>;
  #text = "";

  constructor(container: string) {
    const child = spawn("docker", ["logs", "--follow", container]);
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (chunk: string) => {
        this.#text += chunk;
      });
    }
    this.ended = once(child, "close").then(() => this.#text);
  }

  /** The log so far. */
  get text(): string {
    return this.#text;
  }
}
