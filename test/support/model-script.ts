import { formatAddress } from "../../src/base/address.js";
import type { Member } from "../../src/base/member.js";
import { parseStreamFilters, passes } from "../../src/handlers/dispatch/handler-spec.js";
import type { MemberEvent } from "../../src/serf/events.js";

/** What a script that keeps a list of servers may listen to. */
export const usefulFilters = [
  "member-join,member-leave,member-failed",
  "member-join,member-leave,member-failed,member-reap",
  "member-join,member-leave,member-failed,member-update",
  "member-join,member-leave,member-failed,member-update,member-reap",
  "*",
] as const;

/**
 * A script as people write it, which knows nothing but what it is told: it adds a line to a file at a join,
 * deletes the member's lines when the member goes, and writes them anew at an update.
 */
export class ModelScript {
  readonly filter: string;
  /** Joins of members that had a line, and losses of members whose line was another. */
  readonly faults: string[] = [];
  readonly #filters: ReturnType<typeof parseStreamFilters>;
  readonly #hearsTags: boolean;
  #lines: string[] = [];

  constructor(filter: string) {
    this.filter = filter;
    this.#filters = parseStreamFilters(filter);
    this.#hearsTags = /update|\*/.test(filter);
  }

  hears(event: MemberEvent): boolean {
    return this.#filters.some((filter) => passes(filter, event));
  }

  run({ kind, members }: MemberEvent): void {
    for (const member of members) {
      const line = this.#lineOf(member);
      const isOwn = (one: string): boolean => one.split(" ")[0] === member.name;
      const before = this.#lines.filter(isOwn);
      const isHere = kind === "member-join" || kind === "member-update";
      if (
        kind === "member-join" ? before.length > 0 : !isHere && before.some((one) => one !== line)
      ) {
        this.faults.push(`${kind} of ${line}, listed as ${before}`);
      }
      this.#lines = this.#lines.filter((one) => !isOwn(one));
      if (isHere) this.#lines.push(line);
    }
  }

  get list(): string[] {
    return this.#lines.toSorted();
  }

  /** What {@link list} has to be if these are all members. */
  listOf(members: Iterable<Member>): string[] {
    const here = [...members].filter(({ status }) => status === "alive" || status === "leaving");
    return here.map((member) => this.#lineOf(member)).toSorted();
  }

  /** Tags only if it hears when they change. */
  #lineOf({ address, name, tags }: Member): string {
    const shown = this.#hearsTags ? [...tags].map(([tag, value]) => ` ${tag}=${value}`).sort() : [];
    return `${name} ${formatAddress(address)}${shown.join("")}`;
  }
}
