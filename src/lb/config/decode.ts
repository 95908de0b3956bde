import { isObject, present } from "../../base/json-object.js";
import { suggest } from "../../base/suggest.js";

/** What a reader gives for a value that is not right; what is wrong was noted then. */
export const wrong: unique symbol = Symbol("wrong");

export type Decoded<T> = T | typeof wrong;

export type JsonObject = Readonly<Record<string, unknown>>;

/** Where a value stands in a configuration, and where to note what is wrong with it. */
export class ConfigPlace {
  /** `balancers[0].pools`; empty for the whole. */
  readonly path: string;
  /** Relative paths begin here. */
  readonly folder: string;
  readonly #faults: string[];

  constructor(path: string, folder: string, faults: string[]) {
    this.path = path;
    this.folder = folder;
    this.#faults = faults;
  }

  key(key: string): ConfigPlace {
    const plain = /^[\w-]+$/.test(key) ? key : brief(key);
    return this.#inner(this.path === "" ? plain : `${this.path}.${plain}`);
  }

  item(index: number): ConfigPlace {
    return this.#inner(`${this.path}[${index}]`);
  }

  /** Notes a fault, in one line: what is wrong, and what would be right. */
  refuse(what: string): typeof wrong {
    this.#faults.push(this.path === "" ? what : `${this.path}: ${what}`);
    return wrong;
  }

  #inner(path: string): ConfigPlace {
    return new ConfigPlace(path, this.folder, this.#faults);
  }
}

/** Anything of JSON on one line of bounded length. */
export function brief(value: unknown): string {
  if (Array.isArray(value)) return "a list";
  if (isObject(value)) return "an object";
  const whole = typeof value === "string" ? JSON.stringify(value.slice(0, 100)) : String(value);
  return whole.length <= 60 ? whole : `${whole.slice(0, 57)}...`;
}

/** A way to read values of one type. */
export interface ValueKind<T> {
  /** What is right, for people: `a port, 1 to 65535`. */
  readonly expects: string;
  read(value: unknown, place: ConfigPlace): Decoded<T>;
}

/** One key of an object: what may stand there, what counts if nothing does, and what it is for. */
export interface ConfigKey<T> {
  /** In JSON, if it is not the field's name in snake case. */
  readonly name: string | undefined;
  readonly kind: ValueKind<T>;
  /** What counts if the key is absent or null; undefined if it has to be there. */
  readonly fallback: (() => T) | undefined;
  /** For the reference: what happens without a key that has no default. */
  readonly otherwise?: string;
  /** For the reference: what it is, in a sentence or two. */
  readonly meaning: string;
}

/** The keys of an object that becomes a `T`, one for each field. */
export type Shape<T> = { readonly [Field in keyof T]-?: ConfigKey<T[Field]> };

/** What becomes of an object with the keys of a shape. */
export type DecodedKeys<Keys> = {
  readonly [Field in keyof Keys]: Keys[Field] extends ConfigKey<infer T> ? T : never;
};

/** A key whose meaning is still to be said. */
type NewKey<T> = { describe(meaning: string, name?: string): ConfigKey<T> };

function newKey<T>(rest: Omit<ConfigKey<T>, "meaning" | "name">): NewKey<T> {
  return { describe: (meaning, name) => ({ ...rest, meaning, name }) };
}

export function required<T>(kind: ValueKind<T>): NewKey<T> {
  return newKey({ kind, fallback: undefined });
}

export function standard<T>(kind: ValueKind<T>, value: T): NewKey<T> {
  return newKey({ kind, fallback: () => value });
}

/** A key without a default of its own; `otherwise` says what happens without it. */
export function optional<T>(kind: ValueKind<T>, otherwise: string): NewKey<T | undefined> {
  return newKey({ kind, fallback: () => undefined, otherwise });
}

/** The name in JSON of `field` with this key. */
export function keyName(field: string, { name }: Pick<ConfigKey<unknown>, "name">): string {
  return name ?? field.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

/** The names of all keys of a shape. */
export function keyNames<T>(shape: Shape<T>): string[] {
  return Object.entries<ConfigKey<unknown>>(shape).map(([field, key]) => keyName(field, key));
}

/** Reads what `shape` describes from an object; ignores all other keys. */
export function readShape<T>(shape: Shape<T>, object: JsonObject, place: ConfigPlace): Decoded<T> {
  const fields: Record<string, unknown> = {};
  for (const [field, key] of Object.entries<ConfigKey<unknown>>(shape)) {
    const name = keyName(field, key);
    const value = present(object, name);
    if (value !== undefined) fields[field] = key.kind.read(value, place.key(name));
    else if (key.fallback !== undefined) fields[field] = key.fallback();
    else fields[field] = place.key(name).refuse(`is missing; ${key.kind.expects} would be right`);
  }
  return Object.values(fields).includes(wrong) ? wrong : (fields as T);
}

/** Notes every key that is not among `known`, with the one that may have been meant. True if there is any. */
export function refuseUnknown(
  object: JsonObject,
  known: readonly string[],
  place: ConfigPlace,
): boolean {
  const unknown = Object.keys(object).filter((key) => !known.includes(key));
  for (const key of unknown) {
    const near = suggest(key.slice(0, 100), known);
    const hint =
      near === undefined ? `; known are ${known.join(", ")}` : `, did you mean "${near}"?`;
    place.key(key).refuse(`there is no such key${hint}`);
  }
  return unknown.length > 0;
}

/** An object with these keys and no others. */
export function object<T>(shape: Shape<T>): ValueKind<T> {
  return {
    expects: "an object",
    read: (value, place) => {
      if (!isObject(value)) return place.refuse(`${brief(value)} is no object`);
      const fields = readShape(shape, value, place);
      return refuseUnknown(value, keyNames(shape), place) ? wrong : fields;
    },
  };
}

/** A list of at least `min` and at most `max` items. */
export function list<T>(kind: ValueKind<T>, min: number, max: number): ValueKind<readonly T[]> {
  return {
    expects: `a list of ${min} to ${max}: ${kind.expects}`,
    read: (value, place) => {
      if (!Array.isArray(value)) return place.refuse(`${brief(value)} is no list`);
      if (value.length < min || value.length > max) {
        return place.refuse(`has ${value.length} items, ${min} to ${max} would be right`);
      }
      const items = value.map((item, index) => kind.read(item, place.item(index)));
      return items.every((item) => item !== wrong) ? (items as T[]) : wrong;
    },
  };
}

/** What `refine` makes of the values that `kind` reads. */
export function refined<From, To>(
  kind: ValueKind<From>,
  refine: (value: From, place: ConfigPlace) => Decoded<To>,
): ValueKind<To> {
  return {
    expects: kind.expects,
    read: (value, place) => {
      const read = kind.read(value, place);
      return read === wrong ? wrong : refine(read, place);
    },
  };
}
