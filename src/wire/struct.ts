import { fieldCount, type Reader, StructFields } from "./msgpack-reader.js";
import type { Writer } from "./msgpack-writer.js";

/** How a value lies in MessagePack. */
export interface Layout<Value> {
  write(writer: Writer, value: Value): void;
  /** Throws {@link DecodeError}. */
  read(reader: Reader): Value;
}

/** How the value of a field lies there. */
export interface FieldLayout<Value> extends Layout<Value> {
  /** What the field holds if a peer does not send it. */
  readonly absent: Value;
  /** True for a value that is left out when it is sent; without it, none is. */
  omits?(value: Value): boolean;
}

/** A row for each property, in the order of the Go struct: how the field is called there and what it holds. */
type Rows<Value> = {
  readonly [Key in keyof Value]-?: Key extends "kind"
    ? Value[Key]
    : readonly [name: string, layout: FieldLayout<Value[Key]>];
};

type AnyRow = readonly [name: string, layout: FieldLayout<unknown>];

interface Row {
  readonly key: string;
  readonly name: string;
  readonly layout: FieldLayout<unknown>;
}

/**
 * A Go struct as go-msgpack writes and reads it. It is written as a map with its keys in byte order;
 * it is read from a map in any order, or from an array in the order of the rows.
 */
export class Struct<Value extends object> implements FieldLayout<Value> {
  readonly absent: Value;
  readonly #fields: StructFields<Row>;
  readonly #omits: boolean;

  constructor(rows: Rows<Value>) {
    const absent: Record<string, unknown> = {};
    const fields: Row[] = [];
    for (const [key, row] of Object.entries(rows as Record<string, string | AnyRow>)) {
      if (typeof row === "string") absent[key] = row;
      else {
        const [name, layout] = row;
        absent[key] = layout.absent;
        fields.push({ key, name, layout });
      }
    }
    this.absent = absent as Value;
    this.#fields = new StructFields(fields);
    this.#omits = fields.some(({ layout }) => layout.omits !== undefined);
  }

  write(writer: Writer, value: Value): void {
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

  read(reader: Reader): Value {
    const value = { ...this.absent } as Record<string, unknown>;
    const struct = reader.struct();
    for (let index = 0; index < fieldCount(struct); index += 1) {
      const field = reader.field(this.#fields, struct, index);
      if (field === undefined) reader.skip();
      else value[field.key] = field.layout.read(reader);
    }
    return value as Value;
  }
}
