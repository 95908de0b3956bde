import type { Member, MemberEventKind } from "../../src/base/cluster/member.js";
import type { LogFields, StructuredLogger } from "../../src/base/log.js";
import type { MemberEvent, QueryEvent, UserEvent } from "../../src/serf/events.js";

const versions = { min: 1, max: 5, current: 5 };

/** Creates a member, by default alive at 10.0.0.1:7946. */
export function member(
  name: string,
  overrides: {
    readonly ip?: readonly number[];
    readonly port?: number;
    readonly tags?: Readonly<Record<string, string>>;
    readonly status?: Member["status"];
  } = {},
): Member {
  const { ip = [10, 0, 0, 1], port = 7946, tags = {}, status = "alive" } = overrides;
  return {
    name,
    address: { ip: Uint8Array.from(ip), port },
    tags: new Map(Object.entries(tags)),
    status,
    protocol: versions,
    delegate: versions,
  };
}

export function memberEvent(kind: MemberEventKind, ...members: Member[]): MemberEvent {
  return { kind, members };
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
