import { formatAddress } from "../../../src/base/cluster/address.ts";
import type { Member } from "../../../src/base/cluster/member.ts";
import {
  matchesEventFilter,
  parseStreamFilters,
} from "../../../src/handlers/dispatch/handler-spec.ts";
import type { MemberEvent } from "../../../src/serf/events.ts";

/** Event filters that are sufficient for a handler script that maintains a server list. */
export const serverListFilters = [
  "member-join,member-leave,member-failed",
  "member-join,member-leave,member-failed,member-reap",
  "member-join,member-leave,member-failed,member-update",
  "member-join,member-leave,member-failed,member-update,member-reap",
  "*",
] as const;

/** The server list for each way in which a script can remove a member. */
interface ServerLists {
  /** The script deletes every line with the member's name. */
  byName: string[];
  /** The script deletes only the exact line, so it ignores a departure whose join it never got. */
  byLine: string[];
}

/**
 * Models a typical handler script whose only input is the events it receives. It appends a line on
 * join, deletes it when the member leaves or fails, and rewrites it on update.
 */
export class ModelScript {
  readonly filter: string;
  /** The joins of members that were already listed. */
  readonly violations: string[] = [];
  readonly #filters: ReturnType<typeof parseStreamFilters>;
  readonly #tracksTags: boolean;
  readonly #lines: ServerLists = { byName: [], byLine: [] };

  constructor(filter: string) {
    this.filter = filter;
    this.#filters = parseStreamFilters(filter);
    this.#tracksTags = /update|\*/.test(filter);
  }

  accepts(event: MemberEvent): boolean {
    return this.#filters.some((filter) => matchesEventFilter(filter, event));
  }

  run({ kind, members }: MemberEvent): void {
    for (const member of members) {
      const line = this.#formatLine(member);
      const isForOtherMember = (entry: string): boolean => entry.split(" ")[0] !== member.name;
      for (const removal of ["byName", "byLine"] as const) {
        const lines = this.#lines[removal];
        const others = lines.filter(isForOtherMember);
        if (kind === "member-join") {
          if (others.length < lines.length)
            this.violations.push(`${kind} of ${line} into ${lines}`);
          lines.push(line);
        } else if (kind === "member-update") {
          this.#lines[removal] = [...others, line];
        } else {
          this.#lines[removal] =
            removal === "byName" ? others : lines.filter((entry) => entry !== line);
        }
      }
    }
  }

  get lists(): ServerLists {
    return { byName: this.#lines.byName.toSorted(), byLine: this.#lines.byLine.toSorted() };
  }

  /** Returns the expected value of both {@link lists} for the given member list. */
  expectedList(members: Iterable<Member>): string[] {
    const active = [...members].filter(({ status }) => status === "alive" || status === "leaving");
    return active.map((member) => this.#formatLine(member)).toSorted();
  }

  /** Includes the tags only if the script subscribes to tag updates. */
  #formatLine({ address, name, tags }: Member): string {
    const formattedTags = this.#tracksTags
      ? [...tags].map(([tag, value]) => ` ${tag}=${value}`).sort()
      : [];
    return `${name} ${formatAddress(address)}${formattedTags.join("")}`;
  }
}
