import type { Bytes } from "../base/units.ts";
import { getStructFieldCount, type MsgpackReader, StructFields } from "./msgpack-reader.ts";
import { type MsgpackWriter, sharedMsgpackWriter } from "./msgpack-writer.ts";

/** Describes how a value is encoded in MessagePack. */
export interface MsgpackLayout<Value> {
  write(writer: MsgpackWriter, value: Value): void;
  /** Throws {@link DecodeError}. */
  read(reader: MsgpackReader): Value;
}

/** A {@link MsgpackLayout} for a struct field. */
export interface FieldLayout<Value> extends MsgpackLayout<Value> {
  /** The value used when a peer omits the field. */
  readonly zeroValue: Value;
  /**
   * Returns true if the value should be omitted when encoding, like Go's omitempty. By default the
   * field is always written.
   */
  shouldOmit?(value: Value): boolean;
}

/** Encodes `value`, prefixed with the type byte if one is given. The caller owns the result. */
export function encodeWithLayout<Value>(
  layout: MsgpackLayout<Value>,
  value: Value,
  type?: number,
): Bytes {
  layout.write(sharedMsgpackWriter.begin(type), value);
  return sharedMsgpackWriter.finish();
}

export type DecodedValue<Codec> = Codec extends { read(reader: MsgpackReader): infer Value }
  ? Value
  : never;

/**
 * A struct definition, in the order of the Go declaration. Each property maps to its wire name and
 * layout. A plain string is a constant, such as the message kind, that is not sent on the wire.
 */
type StructSchema = Record<string, string | readonly [name: string, layout: FieldLayout<unknown>]>;

type StructValue<Schema extends StructSchema> = {
  readonly [Key in keyof Schema]: Schema[Key] extends string
    ? Schema[Key]
    : DecodedValue<Schema[Key][1]>;
};

interface StructField {
  readonly key: string;
  readonly name: string;
  readonly layout: FieldLayout<unknown>;
}

/**
 * A Go struct as encoded by go-msgpack. It is written as a map with its keys sorted bytewise. It
 * can be read from a map in any order, or from an array in declaration order.
 */
export class StructLayout<const Schema extends StructSchema>
  implements FieldLayout<StructValue<Schema>>
{
  readonly zeroValue: StructValue<Schema>;
  readonly #fields: StructFields<StructField>;
  readonly #hasOmitEmpty: boolean;

  constructor(schema: Schema) {
    const zeroValue: Record<string, unknown> = {};
    const fields: StructField[] = [];
    for (const [key, row] of Object.entries(schema)) {
      if (typeof row === "string") zeroValue[key] = row;
      else {
        const [name, layout] = row;
        zeroValue[key] = layout.zeroValue;
        fields.push({ key, name, layout });
      }
    }
    this.zeroValue = zeroValue as StructValue<Schema>;
    this.#fields = new StructFields(fields);
    this.#hasOmitEmpty = fields.some(({ layout }) => layout.shouldOmit !== undefined);
  }

  write(writer: MsgpackWriter, value: StructValue<Schema>): void {
    const properties = value as Record<string, unknown>;
    const { sorted } = this.#fields;
    const included = this.#hasOmitEmpty
      ? sorted.filter(({ field: { key, layout } }) => !layout.shouldOmit?.(properties[key]))
      : sorted;
    writer.map(included.length);
    for (const { field, encodedKey } of included) {
      writer.raw(encodedKey);
      field.layout.write(writer, properties[field.key]);
    }
  }

  read(reader: MsgpackReader): StructValue<Schema> {
    const value = { ...this.zeroValue } as Record<string, unknown>;
    const struct = reader.struct();
    for (let index = 0; index < getStructFieldCount(struct); index += 1) {
      const field = reader.field(this.#fields, struct, index);
      if (field === undefined) reader.skip();
      else value[field.key] = field.layout.read(reader);
    }
    return value as StructValue<Schema>;
  }
}

type MessageEntry<Message> = readonly [type: number, layout: MsgpackLayout<Message>];

/** Encodes and decodes a family of messages that are distinguished by their type byte. */
export class MessageCodecRegistry<Message extends { readonly kind: string }> {
  readonly #byKind: ReadonlyMap<string, MessageEntry<Message>>;
  readonly #byType: (MsgpackLayout<Message> | undefined)[] = [];

  constructor(
    entries: { readonly [Kind in Message["kind"]]: MessageEntry<Extract<Message, { kind: Kind }>> },
  ) {
    this.#byKind = new Map(Object.entries<MessageEntry<Message>>(entries));
    for (const [type, layout] of this.#byKind.values()) this.#byType[type] = layout;
  }

  /** Encodes `message`, including its type byte. The caller owns the result. */
  encode(message: Message): Bytes {
    const [type, layout] = this.#byKind.get(message.kind) as MessageEntry<Message>;
    return encodeWithLayout(layout, message, type);
  }

  /** Decodes the message that follows the type byte. Returns undefined for an unknown type. */
  read(type: number, reader: MsgpackReader): Message | undefined {
    return this.#byType[type]?.read(reader);
  }
}
