import type { LbMember } from "../../../src/lb/model/state.js";
import { member } from "./policy.js";

/** An event in a simulated cluster. `who` is the index of the affected member. */
export type MembershipStep =
  | { readonly kind: "join"; readonly who: number }
  | { readonly kind: "leave"; readonly who: number }
  | { readonly kind: "crash"; readonly who: number }
  | { readonly kind: "crash-many"; readonly who: number; readonly count: number }
  | { readonly kind: "return-all" }
  | { readonly kind: "suspect"; readonly who: number }
  | { readonly kind: "refute"; readonly who: number }
  | { readonly kind: "move"; readonly who: number; readonly to: number }
  | { readonly kind: "tag"; readonly who: number; readonly tag: string; readonly value: string }
  | { readonly kind: "reap"; readonly who: number }
  | { readonly kind: "alone"; readonly is: boolean }
  | { readonly kind: "restart" }
  | { readonly kind: "pass"; readonly millis: number };

/** The kinds of step that can remove a server deliberately. */
export const gracefulStepKinds: ReadonlySet<MembershipStep["kind"]> = new Set([
  "leave",
  "tag",
  "move",
  "reap",
]);

/** The ground-truth membership that is fed to a policy under test. */
export class MembershipModel {
  readonly #members = new Map<string, LbMember>();
  readonly #size: number;
  isolated = false;

  constructor(size: number) {
    this.#size = size;
  }

  get members(): readonly LbMember[] {
    return [...this.#members.values()];
  }

  apply(step: MembershipStep): void {
    switch (step.kind) {
      case "join":
        this.#join(step.who);
        return;
      case "leave":
        this.#change(step.who, { status: "left", suspected: false });
        return;
      case "crash":
        this.#crash(step.who);
        return;
      case "crash-many":
        for (let index = 0; index < step.count; index += 1) this.#crash(step.who + index);
        return;
      case "return-all":
        for (const current of this.members) {
          if (current.status === "failed")
            this.#members.set(current.name, { ...current, status: "alive" });
        }
        return;
      case "suspect":
        if (this.#get(step.who)?.status === "alive") this.#change(step.who, { suspected: true });
        return;
      case "refute":
        this.#change(step.who, { suspected: false });
        return;
      case "move":
        this.#change(step.who, { ip: `10.1.0.${step.to % 250}` });
        return;
      case "tag": {
        const tags = new Map(this.#get(step.who)?.tags);
        if (step.value === "") tags.delete(step.tag);
        else tags.set(step.tag, step.value);
        this.#change(step.who, { tags });
        return;
      }
      case "reap":
        if (this.#get(step.who)?.status !== "alive") this.#members.delete(this.#name(step.who));
        return;
      case "alone":
        this.isolated = step.is;
        return;
      default:
    }
  }

  /** Ends the isolation, clears all suspicion, and marks each failed member as alive or left. */
  heal(): void {
    this.isolated = false;
    for (const [index, current] of this.members.entries()) {
      const status = current.status === "failed" && index % 2 === 0 ? "left" : current.status;
      const healed = status === "failed" ? "alive" : status;
      this.#members.set(current.name, { ...current, status: healed, suspected: false });
    }
  }

  #join(memberIndex: number): void {
    const name = this.#name(memberIndex);
    const before = this.#members.get(name);
    const joined = before === undefined ? member(name) : { ...before, suspected: false };
    this.#members.set(name, { ...joined, status: "alive" });
  }

  #crash(memberIndex: number): void {
    if (this.#get(memberIndex)?.status === "alive")
      this.#change(memberIndex, { status: "failed", suspected: false });
  }

  #change(memberIndex: number, changes: Partial<LbMember>): void {
    const before = this.#get(memberIndex);
    if (before !== undefined) this.#members.set(before.name, { ...before, ...changes });
  }

  #get(memberIndex: number): LbMember | undefined {
    return this.#members.get(this.#name(memberIndex));
  }

  #name(memberIndex: number): string {
    return `web${(memberIndex % this.#size) + 1}`;
  }
}

/**
 * Reference model of the members that should be served: alive, in the role, with valid tags, not
 * requesting to be out, and first by name at their address.
 */
export function eligibleMembers(members: readonly LbMember[]): readonly string[] {
  const taken = new Set<string>();
  return members
    .filter(({ status, tags }) => status === "alive" && tags.get("role") === "web")
    .filter(({ tags }) => /^[1-9]\d{0,4}$/.test(tags.get("port") ?? "80"))
    .filter(({ tags }) => /^[1-9]\d?$/.test(tags.get("weight") ?? "10"))
    .filter(({ tags }) => (tags.get("state") ?? "ready") === "ready")
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap(({ ip, name, tags }) => {
      const address = `${ip}:${tags.get("port") ?? "80"}`;
      if (taken.has(address)) return [];
      taken.add(address);
      return [name];
    });
}
