import type { RpcEvent } from "../rpc/api.ts";
import { eventRecordCodec } from "../rpc/messages.ts";

/**
 * Formats an event as `serf monitor` does, with one line per field and values in Go syntax. Fields
 * are sorted by name, as on the wire, whereas Serf prints them in random order.
 */
export function formatMonitorEvent(event: RpcEvent): string {
  const fields = Object.entries(eventRecordCodec.encode(event) as object);
  const lines = fields.map(([name, value]) => `\t${name}: ${formatGoField(value)}\n`);
  return `Event Info:\n${lines.join("")}`;
}

function formatGoField(value: unknown): string {
  if (value === null) return "<nil>";
  return value instanceof Uint8Array ? `[]byte{${formatGoBytes(value)}}` : formatGoLiteral(value);
}

/**
 * Formats a value produced by the codecs as a Go literal. The only null that they produce is an
 * empty byte slice.
 */
function formatGoLiteral(value: unknown): string {
  if (typeof value === "string") return quoteGoString(value);
  if (typeof value === "number" || typeof value === "bigint") return formatGoInteger(value);
  if (typeof value !== "object") return String(value);
  if (value === null || value instanceof Uint8Array)
    return `[]uint8{${formatGoBytes(value ?? [])}}`;
  if (Array.isArray(value)) return `[]interface {}{${value.map(formatGoLiteral).join(", ")}}`;
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  const pairs = entries.map(([key, entry]) => `${formatGoLiteral(key)}:${formatGoLiteral(entry)}`);
  return `map[interface {}]interface {}{${pairs.join(", ")}}`;
}

/**
 * Formats an integer as `serf monitor` prints it. Serf decodes values above 127 as unsigned, and Go
 * syntax shows unsigned integers in hex.
 */
function formatGoInteger(value: number | bigint): string {
  return value <= 127 ? String(value) : `0x${value.toString(16)}`;
}

function formatGoBytes(bytes: Iterable<number>): string {
  return Array.from(bytes, (byte) => `0x${byte.toString(16)}`).join(", ");
}

/**
 * Quotes a string as a Go literal. Everything except letters, marks, numbers, punctuation, symbols
 * and spaces is escaped.
 */
export function quoteGoString(text: string): string {
  const escaped = text.replace(/[\\"]|[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/gu, (character) => {
    const code = character.codePointAt(0) ?? 0;
    const hex = code.toString(16);
    if (code < 0x80) return goEscapes[character] ?? `\\x${hex.padStart(2, "0")}`;
    return code < 0x10000 ? `\\u${hex.padStart(4, "0")}` : `\\U${hex.padStart(8, "0")}`;
  });
  return `"${escaped}"`;
}

const goEscapes: Readonly<Record<string, string>> = {
  "\\": "\\\\",
  '"': '\\"',
  "\u0007": "\\a",
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\v": "\\v",
};
