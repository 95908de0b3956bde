import { isDeepStrictEqual } from "node:util";
import type { Instant } from "../../base/units.js";
import { KnownText } from "../file/known-text.js";
import { SoughtProcess } from "../sought-process.js";
import type { ConfigSurroundings } from "./config-text.js";
import { filesOf, findStart, type HaproxyStart, unknownStart } from "./start.js";

/** Knows how the HAProxy behind a file was started and what it loads beside that, and sees when either changes. */
export class AroundHaproxy {
  readonly #file: string;
  readonly #sought: SoughtProcess<HaproxyStart>;
  #start: HaproxyStart;
  #files: readonly KnownText[] = [];
  #own = 0;
  #surroundings: ConfigSurroundings = { before: [], after: [], variables: process.env };

  constructor(file: string, now: () => Instant) {
    this.#file = file;
    this.#sought = new SoughtProcess(() => findStart(file), now);
    this.#start = unknownStart(file);
  }

  /** As seen by the last {@link look}. */
  get start(): HaproxyStart {
    return this.#start;
  }

  /** As seen by the last {@link look}; the same object for as long as nothing in it changes. */
  get surroundings(): ConfigSurroundings {
    return this.#surroundings;
  }

  /** All that HAProxy loads, with another file in the place of its own. */
  filesWith(staged: string): readonly string[] {
    return this.#files.map(({ path }, index) => (index === this.#own ? staged : path));
  }

  async look(): Promise<void> {
    this.#start = await this.#sought.find();
    const { files, own } = await filesOf(this.#start, this.#file);
    // One that was removed is missed where it was.
    if (own >= 0 || this.#files.length === 0) {
      this.#own = Math.max(own, 0);
      this.#files = files.map((path) => this.#known(path));
    }
    const texts = await Promise.all(
      this.#files.map((one, index) => (index === this.#own ? "" : textOf(one))),
    );
    const surroundings = {
      before: texts.slice(0, this.#own),
      after: texts.slice(this.#own + 1),
      variables: this.#start.variables,
    };
    if (!isDeepStrictEqual(surroundings, this.#surroundings)) this.#surroundings = surroundings;
  }

  /** Another process answers than before: it may have been started in another way. */
  lookAnew(): void {
    this.#sought.seekAnew();
  }

  #known(path: string): KnownText {
    return this.#files.find((one) => one.path === path) ?? new KnownText(path);
  }
}

/** One that cannot be read is named by HAProxy's own checker. */
async function textOf(file: KnownText): Promise<string> {
  const seen = await file.read().catch(() => undefined);
  return seen?.text ?? "";
}
