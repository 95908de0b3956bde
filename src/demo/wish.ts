import type { Cluster, DemoStep } from "./cluster.js";

/** The keys that choose a node by the number in its name. There are no more nodes than these. */
export const digits = ["1", "2", "3", "4", "5", "6", "7", "8", "9"] as const;

/** What a key asks for: a step, another choice, the end, or nothing that can be done. */
export type KeyWish =
  | { readonly kind: "step"; readonly step: DemoStep }
  | { readonly kind: "choose"; readonly name: string }
  | { readonly kind: "help" }
  | { readonly kind: "quit" }
  | { readonly kind: "impossible"; readonly why: string };

/** What the meaning of a key depends on. */
export type DemoSituation = Pick<Cluster, "running" | "gone"> & {
  readonly chosen: string | undefined;
  /** The name for the next node that is added; undefined if each number has a node, or one that may return. */
  readonly nextName: string | undefined;
};

export function nodeName(digit: string): string {
  return `web${digit}`;
}

/** The keys, by words that begin with them: for the line at the bottom. */
export const keyWords = ["add", "stop", "kill", "return", "help", "quit"] as const;

/** The keys, explained. */
export const keyLines = [
  "a  add a web node",
  "s  stop the chosen one: its agent leaves, then its server stops",
  "k  kill -9 the chosen one, agent and server",
  "r  return the one that went last, at another address",
  "1-9  choose web1 to web9    h  this help    q  quit",
];

/** What the user wants with `key`; undefined if the key means nothing. Ctrl-C and Ctrl-D quit. */
export function readWish(key: string, situation: DemoSituation): KeyWish | undefined {
  const { running, gone, chosen, nextName } = situation;
  if (/^[1-9]$/.test(key)) {
    const name = nodeName(key);
    return running.includes(name)
      ? { kind: "choose", name }
      : { kind: "impossible", why: `${name} does not run` };
  }
  switch (key) {
    case "q":
    case "\x03":
    case "\x04":
      return { kind: "quit" };
    case "h":
    case "?":
      return { kind: "help" };
    case "a":
      if (nextName === undefined) {
        return { kind: "impossible", why: "no number is free: return a node that is gone" };
      }
      return { kind: "step", step: { kind: "add", name: nextName } };
    case "r": {
      const name = gone.at(-1);
      if (name === undefined) {
        return { kind: "impossible", why: "nobody is gone who could return: stop a node first" };
      }
      return { kind: "step", step: { kind: "return", name } };
    }
    case "s":
    case "k": {
      const name = chosen ?? running[0];
      if (name === undefined || running.length < 2) {
        return {
          kind: "impossible",
          why: "one must remain: without any, there is nothing to show",
        };
      }
      return { kind: "step", step: { kind: key === "s" ? "stop" : "kill", name } };
    }
    default:
      return undefined;
  }
}
