import type { Bytes } from "../base/units.js";
import { fieldCount, type Reader, StructFields } from "./msgpack-reader.js";
import { type Writer, writer } from "./msgpack-writer.js";

/** Describes how a value is encoded in MessagePack. */
export interface Layout<Value> {
  write(writer: Writer, value: Value): void;
  /** Throws {@link DecodeError}. */
  read(reader: Reader): Value;
}

/** A {@link Layout} for a struct field. */
export interface FieldLayout<Value> extends Layout<Value> {
  /** The value used when a peer omits the field. */
  readonly absent: Value;
  /**
   * Returns true if the value should be omitted when encoding, like Go's omitempty. By default the
   * field is always written.
   */
  omits?(value: Value): boolean;
}

/** Encodes `value`, prefixed with the type byte if one is given. The caller owns the result. */
export function encode<Value>(layout: Layout<Value>, value: Value, type?: number): Bytes {
  layout.write(writer.begin(type), value);
  return writer.take();
}

export type ValueOf<Given> = Given extends { read(reader: Reader): infer Value } ? Value : never;

/**
 * A struct definition, in the order of the Go declaration. Each property maps to its wire name and
 * layout. A plain string is a constant, such as the message kind, that is not sent on the wire.
 */
type StructRows = Record<string, string | readonly [name: string, layout: FieldLayout<unknown>]>;

type StructValue<Given extends StructRows> = {
  readonly [Key in keyof Given]: Given[Key] extends string ? Given[Key] : ValueOf<Given[Key][1]>;
};

interface StructRow {
  readonly key: string;
  readonly name: string;
  readonly layout: FieldLayout<unknown>;
}

/**
 * A Go struct as encoded by go-msgpack. It is written as a map with its keys sorted bytewise. It
 * can be read from a map in any order, or from an array in declaration order.
 */
export class Struct<const Given extends StructRows> implements FieldLayout<StructValue<Given>> {
  readonly absent: StructValue<Given>;
  readonly #fields: StructFields<StructRow>;
  readonly #omits: boolean;

  constructor(rows: Given) {
    const absent: Record<string, unknown> = {};
    const fields: StructRow[] = [];
    for (const [key, row] of Object.entries(rows)) {
      if (typeof row === "string") absent[key] = row;
      else {
        const [name, layout] = row;
        absent[key] = layout.absent;
        fields.push({ key, name, layout });
      }
    }
    this.absent = absent as StructValue<Given>;
    this.#fields = new StructFields(fields);
    this.#omits = fields.some(({ layout }) => layout.omits !== undefined);
  }

  write(writer: Writer, value: StructValue<Given>): void {
    const given = value as Record<string, unknown>;
    const { written } = this.#fields;
    const sent = this.#omits
      ? written.filter(({ field: { key, layout } }) => !layout.omits?.(given[key]))
      : written;
    writer.map(sent.length);
    for (const { field, head } of sent) {
      writer.raw(head);
      field.layout.write(writer, given[field.key]);
    }
  }

  read(reader: Reader): StructValue<Given> {
    const value = { ...this.absent } as Record<string, unknown>;
    const struct = reader.struct();
    for (let index = 0; index < fieldCount(struct); index += 1) {
      const field = reader.field(this.#fields, struct, index);
      if (field === undefined) reader.skip();
      else value[field.key] = field.layout.read(reader);
    }
    return value as StructValue<Given>;
  }
}

type MessageRow<One> = readonly [type: number, layout: Layout<One>];

/** Encodes and decodes a family of messages that are distinguished by their type byte. */
export class MessageTable<Any extends { readonly kind: string }> {
  readonly #byKind: ReadonlyMap<string, MessageRow<Any>>;
  readonly #byType: (Layout<Any> | undefined)[] = [];

  constructor(rows: { readonly [Kind in Any["kind"]]: MessageRow<Extract<Any, { kind: Kind }>> }) {
    this.#byKind = new Map(Object.entries<MessageRow<Any>>(rows));
    for (const [type, layout] of this.#byKind.values()) this.#byType[type] = layout;
  }

  /** Encodes `message`, including its type byte. The caller owns the result. */
  encode(message: Any): Bytes {
    const [type, layout] = this.#byKind.get(message.kind) as MessageRow<Any>;
    return encode(layout, message, type);
  }

  /** Decodes the message that follows the type byte. Returns undefined for an unknown type. */
  read(type: number, reader: Reader): Any | undefined {
    return this.#byType[type]?.read(reader);
  }
}
