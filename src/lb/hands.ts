import { join } from "node:path";
import { OperatorError } from "../base/errors.js";
import { type Millis, seconds } from "../base/units.js";
import { raceTimeout } from "../system/timers.js";
import type { BalancerConfig } from "./config/config.js";
import type { ConfigStore } from "./file/config-store.js";
import { diskError, KnownText, realDisk, replaceOwn } from "./file/disk.js";
import { withBlocksOf } from "./file/marker.js";
import type { LbHost } from "./host.js";
import type { CarryOut, Tasks } from "./machine/work.js";
import { unobserved } from "./model.js";
import { askService } from "./probe.js";
import type { Proxy } from "./proxy.js";
import { reasonLine } from "./values.js";

/**
 * Outer timeouts, on top of those of the drivers and their programs, so that no task can hang
 * forever.
 */
const askLimit: Millis = seconds(10);
const checkSlack: Millis = seconds(5);

/** Maximum time to wait for another balancer in this process to finish its reload. */
const turnLimit: Millis = seconds(2);

/** The subset of {@link ConfigStore} that the executor uses. */
export type FileStore = Pick<
  ConfigStore,
  "read" | "stage" | "discard" | "commit" | "confirm" | "lastGood" | "restore"
>;

type Hands = {
  readonly [Name in keyof Tasks]: (
    ...given: Parameters<Tasks[Name]>
  ) => Promise<ReturnType<Tasks[Name]>>;
};

/** Serialises the reloads of all balancers in this process. */
export class ReloadTurns {
  readonly #host: Pick<LbHost, "after">;
  #last: Promise<unknown> = Promise.resolve();

  constructor(host: Pick<LbHost, "after">) {
    this.#host = host;
  }

  run(reload: () => Promise<void>): Promise<void> {
    const before = limited(this.#last, turnLimit, "another reload", this.#host);
    const result = before.catch(() => {}).then(reload);
    this.#last = result.catch(() => {});
    return result;
  }
}

/** The resources that a balancer needs to modify the configuration file and reload the proxy. */
export interface Keeping {
  readonly store: FileStore;
  /** State directory that is private to this balancer. */
  readonly folder: string;
  readonly reloads: ReloadTurns;
}

/**
 * Creates the executor that runs a balancer's tasks against the proxy and the disk. All of the
 * balancer's I/O goes through it. Without `writeAccess`, the executor is read-only.
 */
export function handsOf(
  config: BalancerConfig,
  proxy: Proxy,
  keeping: Keeping | undefined,
  host: LbHost,
): CarryOut {
  const known = new KnownText(config.file);
  const { probe = askService } = host;
  const hands: Partial<Hands> & Pick<Hands, "observe" | "read" | "render" | "probe"> = {
    observe: async (only) => {
      try {
        return await limited(proxy.observe(only), askLimit, "asking the proxy", host);
      } catch (error) {
        return unobserved(reasonLine(error));
      }
    },
    read: async () => (await known.read())?.text,
    render: async (...given) => await proxy.render(...given),
    probe: async (question) => await probe(question, proxy.mannerOf?.(question.pool ?? "")),
    ...(keeping && changingHands(config, proxy, keeping, host)),
  };
  return (task, done) => {
    const hand = hands[task.do] as ((...given: readonly unknown[]) => Promise<unknown>) | undefined;
    const work =
      hand?.(...task.given) ??
      Promise.reject(new OperatorError(`${config.file} is only looked at`));
    const end = (): void => host.checkpoint?.(`${config.name}: ${task.do}`);
    work.finally(end).then(
      (value) => done({ value }),
      (error: unknown) => done({ error }),
    );
  };
}

function changingHands(
  { checkTimeout, file, pools, reloadTimeout, template }: BalancerConfig,
  proxy: Proxy,
  { folder, reloads, store }: Keeping,
  host: LbHost,
): Omit<Hands, "observe" | "render" | "probe"> {
  return {
    perform: async (steps) =>
      proxy.perform &&
      (await limited(proxy.perform(steps), askLimit, "a change of the proxy", host)),
    reload: async (desired, text) => {
      const limit = 2 * reloadTimeout + askLimit;
      await reloads.run(() => limited(proxy.reload(desired, text), limit, "the reload", host));
    },
    read: async () => await store.read(),
    stage: async (text) => await store.stage(text),
    check: async (staged, text, current) => {
      // Compare against the last known good text. Manual edits are on disk, but the proxy has not
      // loaded them yet.
      const live = store.lastGood() ?? current;
      const limit = 2 * checkTimeout + checkSlack;
      await limited(proxy.check(staged, text, live), limit, "the check", host);
    },
    discard: async () => await store.discard().catch(() => {}),
    write: async () => await store.commit(),
    confirm: async () => await store.confirm(),
    restore: async () => {
      let good: string | undefined;
      const text = await store.restore((found, before) => {
        good = before;
        // A file that is rendered from a template is fully managed, so restore all of it.
        if (template !== undefined) return before;
        const names = pools.map(({ name }) => name);
        return proxy.withPartsOf?.(found, before) ?? withBlocksOf(found, before, names, { file });
      });
      if (text === undefined) throw new OperatorError("there is no earlier file to restore");
      return { text, isWhole: good === undefined || text === good };
    },
    keep: async (text) => {
      const path = join(folder, "edited");
      try {
        await replaceOwn(realDisk, path, Buffer.from(text));
      } catch (error) {
        throw diskError(`cannot keep a copy in ${path}`, error);
      }
      return path;
    },
  };
}

/**
 * Returns the result of `promise`, or throws OperatorError after `timeout`. This is a backstop for
 * operations whose own timeouts fail.
 */
async function limited<T>(
  work: Promise<T>,
  limit: Millis,
  what: string,
  host: Pick<LbHost, "after">,
): Promise<T> {
  const ending = work.then((value) => ({ value }));
  const ended = await raceTimeout(limit, ending, (delay, run) => host.after(delay, run));
  if (ended === undefined) throw new OperatorError(`${what} took longer than ${limit} ms`);
  return ended.value;
}
