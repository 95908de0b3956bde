import { join } from "node:path";
import { OperatorError } from "../base/errors.js";
import { type Millis, seconds } from "../base/units.js";
import { inTime } from "../system/timers.js";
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

/** Beyond the limits that proxies and their programs have themselves: nothing hangs for ever. */
const askLimit: Millis = seconds(10);
const checkSlack: Millis = seconds(5);

/** A reload of another balancer of this process is waited for, but one that hangs only so long. */
const turnLimit: Millis = seconds(2);

/** What is used of a {@link ConfigStore}. */
export type FileStore = Pick<
  ConfigStore,
  "read" | "stage" | "discard" | "commit" | "confirm" | "lastGood" | "restore"
>;

type Hands = {
  readonly [Name in keyof Tasks]: (
    ...given: Parameters<Tasks[Name]>
  ) => Promise<ReturnType<Tasks[Name]>>;
};

/** Reloads that go one after another. */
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

/** What a balancer needs to change the file and the proxy. */
export interface Keeping {
  readonly store: FileStore;
  /** A folder for this balancer alone. */
  readonly folder: string;
  readonly reloads: ReloadTurns;
}

/**
 * The only place where a balancer touches the world: each of its tasks, done with the proxy and the disk. Without
 * `keeping` it only looks.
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
      // What an operator wrote into the file is new to the proxy, although it is on the disk.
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
        // A file that a template makes is ours as a whole.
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
 * What `work` resolves with, unless it takes longer than `limit`: then an OperatorError. For what has
 * limits of its own and must not hang everything else if they do not hold.
 */
async function limited<T>(
  work: Promise<T>,
  limit: Millis,
  what: string,
  host: Pick<LbHost, "after">,
): Promise<T> {
  const ending = work.then((value) => ({ value }));
  const ended = await inTime(limit, ending, (delay, run) => host.after(delay, run));
  if (ended === undefined) throw new OperatorError(`${what} took longer than ${limit} ms`);
  return ended.value;
}
