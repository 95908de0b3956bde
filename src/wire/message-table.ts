import type { Reader } from "./msgpack-reader.js";
import type { Writer } from "./msgpack-writer.js";
import type { Layout } from "./struct.js";

/** The first byte of each memberlist frame. */
export const messageTypes = {
  ping: 0,
  indirectPing: 1,
  ack: 2,
  suspect: 3,
  alive: 4,
  dead: 5,
  pushPull: 6,
  compound: 7,
  user: 8,
  compressed: 9,
  encrypted: 10,
  nack: 11,
  checksum: 12,
  error: 13,
  label: 0xf4,
} as const;

interface Message {
  readonly kind: string;
}

type Row<One> = readonly [type: number, layout: Layout<One>];

/** Messages that are told apart by their first byte. */
export class MessageTable<Any extends Message> {
  readonly #byKind: ReadonlyMap<string, Row<Any>>;
  readonly #byType: (Layout<Any> | undefined)[] = [];

  constructor(rows: { readonly [Kind in Any["kind"]]: Row<Extract<Any, { kind: Kind }>> }) {
    this.#byKind = new Map(Object.entries<Row<Any>>(rows));
    for (const [type, layout] of this.#byKind.values()) this.#byType[type] = layout;
  }

  /** Begins the message with its type byte. */
  write(writer: Writer, message: Any): void {
    const [type, layout] = this.#byKind.get(message.kind) as Row<Any>;
    writer.begin(type);
    layout.write(writer, message);
  }

  /** What follows the type byte; undefined for a type that is not in the table. */
  read(type: number, reader: Reader): Any | undefined {
    return this.#byType[type]?.read(reader);
  }
}
