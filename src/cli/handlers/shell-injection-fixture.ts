import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Member } from "../../base/cluster/member.ts";
import { getPathKind } from "../../system/paths.ts";
import { createSampleMember } from "./members-file.ts";

/** Whether a script executed, glob-expanded or word-split a tag value. */
export type ShellQuotingFlaws = Readonly<Record<"executed" | "globbed" | "split", boolean>>;

/**
 * Generates members with a malicious tag value, which `handlers test` uses to check a script's
 * quoting. A shell script word-splits, glob-expands or executes the value unless it quotes it
 * correctly.
 *
 * The value contains a random marker, so that text from another program or an earlier run is never
 * mistaken for output of this run.
 */
export class ShellInjectionFixture {
  readonly marker = randomBytes(4).toString("hex");
  readonly #firstWord = `x7a${this.marker}`;
  /** The name of the file that the value's glob pattern matches. */
  readonly #globbedName = `x7globbed${this.marker}`;
  /** The file that the value creates if a shell evaluates it. */
  readonly #executedPath: string;
  readonly #value: string;

  /** Creates `directory`, which the value's pattern and commands refer to. */
  constructor(directory: string) {
    mkdirSync(directory);
    writeFileSync(join(directory, this.#globbedName), "");
    this.#executedPath = join(directory, "x7executed");
    const touch = `touch ${this.#executedPath}`;
    this.#value = `${this.#firstWord}  x7b ${directory}/* ;${touch}; $(${touch}) \`${touch}\``;
  }

  /**
   * Returns members with the malicious value: one for each tag key that `members` use, and one with
   * a tag key that none of them has.
   */
  createMembers(members: readonly Member[]): readonly Member[] {
    const [model = createSampleMember("x7", [192, 0, 2, 7], {})] = members;
    const keys = new Set(members.flatMap(({ tags }) => [...tags.keys()]));
    return [...keys, "x7tag"].map((key, index) => ({
      ...model,
      name: `x7member${index}${this.marker}`,
      tags: new Map([...model.tags, [key, this.#value]]),
    }));
  }

  /**
   * Detects unsafe handling of the tag value in `traces`: the script's output, the files that
   * changed, and the arguments of the commands that it called.
   */
  findFlaws(traces: readonly string[]): ShellQuotingFlaws {
    const remainders = traces.map((text) => text.replaceAll(this.#value, ""));
    // The first word counts as split only if a delimiter follows it. A script that removes or
    // encodes the spaces leaves another character there.
    const splitWord = new RegExp(`${this.#firstWord}(?=[\\s"',]|$)`, "m");
    return {
      executed: getPathKind(this.#executedPath) !== "missing",
      globbed: remainders.some((text) => text.includes(this.#globbedName)),
      split: remainders.some((text) => splitWord.test(text)),
    };
  }
}
