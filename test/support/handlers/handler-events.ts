import type { Member, MemberEventKind } from "../../../src/base/cluster/member.ts";
import type { LogFields, StructuredLogger } from "../../../src/base/log.ts";
import type { MemberEvent, QueryEvent, UserEvent } from "../../../src/serf/events.ts";
import { createMember } from "../members.ts";

export function memberEvent(kind: MemberEventKind, ...members: Member[]): MemberEvent {
  return { kind, members };
}

/** Creates a `member-KIND` event. Members share an address if their names start with the same letter. */
export function change(kind: string, ...names: string[]): MemberEvent {
  const members = names.map((name) => createMember(name, { ip: `10.0.0.${name.charCodeAt(0)}` }));
  return memberEvent(`member-${kind}` as MemberEventKind, ...members);
}

export function userEvent(name: string, payload = "", ltime = 7): UserEvent {
  return { kind: "user", ltime, name, payload: Buffer.from(payload), coalesce: false };
}

export function query(
  name: string,
  { payload = "", id = 1, deadline = Number.POSITIVE_INFINITY } = {},
): QueryEvent {
  return {
    kind: "query",
    id,
    ltime: 9,
    name,
    payload: Buffer.from(payload),
    deadline,
    from: "asker",
  };
}

/** Creates a logger that records each line as `LEVEL message {fields}`. */
export function createRecordingLog(): StructuredLogger & { readonly lines: string[] } {
  const lines: string[] = [];
  const line = (level: string) => (fields: LogFields, message: string) => {
    const suffix = Object.keys(fields).length === 0 ? "" : ` ${JSON.stringify(fields)}`;
    lines.push(`${level} ${message}${suffix}`);
  };
  return {
    lines,
    trace: line("TRACE"),
    debug: line("DEBUG"),
    info: line("INFO"),
    warn: line("WARN"),
    error: line("ERR"),
  };
}

/** A shell command that prints the variables which Serf gives a handler, and none of gossipd's own. */
export const printSerfVariables =
  "env | grep -E '^SERF_(EVENT|SELF_(NAME|ROLE)|TAG_[^=]*|USER_(EVENT|LTIME)|QUERY_(NAME|LTIME))=' | sort";
