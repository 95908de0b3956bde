import { getJsonField, isObject } from "../../base/json-object.js";
import { suggest } from "../../base/suggest.js";

/** Sentinel that a decoder returns for an invalid value, after it has recorded the error. */
export const wrong: unique symbol = Symbol("wrong");

export type Decoded<T> = T | typeof wrong;

export type JsonObject = Readonly<Record<string, unknown>>;

/** The position of a value in the configuration. Also collects the validation errors. */
export class ConfigPlace {
  /** JSON path, such as `balancers[0].pools`. Empty for the root. */
  readonly path: string;
  /** Directory against which relative paths are resolved. */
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

  /** Records a one-line validation error at this location and returns `invalid`. */
  refuse(what: string): typeof wrong {
    this.#faults.push(this.path === "" ? what : `${this.path}: ${what}`);
    return wrong;
  }

  #inner(path: string): ConfigPlace {
    return new ConfigPlace(path, this.folder, this.#faults);
  }
}

/** Formats any JSON value as a short single line for error messages. */
export function brief(value: unknown): string {
  if (Array.isArray(value)) return "a list";
  if (isObject(value)) return "an object";
  const whole = typeof value === "string" ? JSON.stringify(value.slice(0, 100)) : String(value);
  return whole.length <= 60 ? whole : `${whole.slice(0, 57)}...`;
}

/** Validates and converts JSON values of one type. */
export interface ValueKind<T> {
  /** Human-readable description of the valid values, such as `a port, 1 to 65535`. */
  readonly expects: string;
  read(value: unknown, place: ConfigPlace): Decoded<T>;
}

/** Definition of one config key: its decoder, default and documentation. */
export interface ConfigKey<T> {
  /** Name of the key in JSON, if it differs from the field name in snake case. */
  readonly name: string | undefined;
  readonly kind: ValueKind<T>;
  /** Returns the default for an absent or null key. Undefined if the key is required. */
  readonly fallback: (() => T) | undefined;
  /** Reference documentation for the behaviour when an optional key is omitted. */
  readonly otherwise?: string;
  /** Reference documentation for the key, in one or two sentences. */
  readonly meaning: string;
}

/** The key definitions of an object that decodes to `T`, one per field. */
export type Shape<T> = { readonly [Field in keyof T]-?: ConfigKey<T[Field]> };

/** The type that an object with these key definitions decodes to. */
export type DecodedKeys<Keys> = {
  readonly [Field in keyof Keys]: Keys[Field] extends ConfigKey<infer T> ? T : never;
};

/** A key definition that still needs its description. */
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

/**
 * Defines an optional key without a default. `whenOmitted` documents the behaviour in its absence.
 */
export function optional<T>(kind: ValueKind<T>, otherwise: string): NewKey<T | undefined> {
  return newKey({ kind, fallback: () => undefined, otherwise });
}

/** Returns the JSON name of `field`. */
export function keyName(field: string, { name }: Pick<ConfigKey<unknown>, "name">): string {
  return name ?? field.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

/** Returns the JSON names of all keys in a schema. */
export function keyNames<T>(shape: Shape<T>): string[] {
  return Object.entries<ConfigKey<unknown>>(shape).map(([field, key]) => keyName(field, key));
}

/** Decodes the keys in `schema` from an object and ignores all other keys. */
export function readShape<T>(shape: Shape<T>, object: JsonObject, place: ConfigPlace): Decoded<T> {
  const fields: Record<string, unknown> = {};
  for (const [field, key] of Object.entries<ConfigKey<unknown>>(shape)) {
    const name = keyName(field, key);
    const value = getJsonField(object, name);
    if (value !== undefined) fields[field] = key.kind.read(value, place.key(name));
    else if (key.fallback !== undefined) fields[field] = key.fallback();
    else fields[field] = place.key(name).refuse(`is missing; ${key.kind.expects} would be right`);
  }
  return Object.values(fields).includes(wrong) ? wrong : (fields as T);
}

/**
 * Reports every key that is not in `known`, with a spelling suggestion. Returns true if there was
 * any.
 */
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

/** Decodes an object that has only the keys in `schema`. */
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

/** Decodes an array of `min` to `max` items. */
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

/** Returns a decoder that passes the result of `decoder` through `refine`. */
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
