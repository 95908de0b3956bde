import { type Checker, type Symbol as Property, type Type, TypeFlags } from "typescript/sync";

/** Returns the string literals that are assigned to a property that is declared as `string`. */
export type AssignedLiterals = (property: Property) => readonly string[];

/**
 * Describes the JSON that values of `type` serialize to, one fact per line:
 *
 *     .entries: array
 *     .entries[].deed{kind=probe}.helpers[]: string
 *     .entries[].deed{kind=probe}.outcome = "lost"
 *     .tags.*: string
 *
 * Only property names and literal values appear, never the names of types. Optionality is left out, and so is
 * `null` unless it is a field's only value. A type that says nothing about its fields, such as `object`, gives `: opaque`.
 */
export function describeType(checker: Checker, type: Type, assigned?: AssignedLiterals): string[] {
  const lines = new Set<string>();

  function visit(current: Type, path: string, ancestors: readonly Type[]): void {
    if (ancestors.includes(current)) {
      lines.add(`${path}: recursive`);
      return;
    }
    const descend = (inner: Type, step: string) =>
      visit(inner, path + step, [...ancestors, current]);
    const primitive = getPrimitiveName(current);
    if (current.isUnionType()) {
      for (const member of current.getTypes()) visit(member, path, ancestors);
    } else if (current.flags & absentFlags) {
      return;
    } else if (primitive !== undefined) {
      lines.add(`${path}: ${primitive}`);
      if (current.isStringLiteralType()) lines.add(`${path} = ${JSON.stringify(current.value)}`);
    } else if (current.isIndexedAccessType()) {
      // A generic `Events[Name]` can be any property of `Events`, and the names are public too.
      visit(current.getObjectType(), path, ancestors);
    } else if (isOpaque(checker, current)) {
      lines.add(`${path}: opaque`);
    } else if (current.isTypeReference() && checker.isArrayLikeType(current)) {
      lines.add(`${path}: array`);
      const isTuple = checker.isTupleType(current);
      for (const [index, item] of checker.getTypeArguments(current).entries()) {
        descend(item, isTuple ? `[${index}]` : "[]");
      }
    } else if (checker.getPropertyOfType(current, "toJSON") !== undefined) {
      lines.add(`${path}: string`);
    } else {
      lines.add(`${path}: object`);
      for (const { valueType } of checker.getIndexInfosOfType(current)) descend(valueType, ".*");
      const fields = getFields(checker, current);
      for (const variant of getVariants(fields)) {
        for (const { property, type: fieldType } of fields) {
          const step = `${property.name === discriminant ? "" : variant}.${property.name}`;
          if (fieldType.flags & TypeFlags.Null) lines.add(`${path}${step}: null`);
          descend(fieldType, step);
          for (const value of assigned?.(property) ?? []) {
            lines.add(`${path}${step} = ${JSON.stringify(value)}`);
          }
        }
      }
    }
  }

  visit(type, "", []);
  return [...lines];
}

/** Returns true for `unknown`, `any`, `object`, a type parameter and `Record<string, unknown>`. */
export function isOpaque(checker: Checker, type: Type): boolean {
  if (type.flags & (TypeFlags.AnyOrUnknown | TypeFlags.NonPrimitive | TypeFlags.TypeParameter)) {
    return true;
  }
  if (!type.isObjectType() || checker.isArrayLikeType(type)) return false;
  const indexes = checker.getIndexInfosOfType(type);
  return indexes.some(({ valueType }) => valueType.flags & TypeFlags.AnyOrUnknown);
}

/** Returns the string literals among the members of `type`. */
export function getStringLiterals(type: Type): string[] {
  const members = type.isUnionType() ? type.getTypes() : [type];
  return members.flatMap((member) => (member.isStringLiteralType() ? [member.value] : []));
}

const absentFlags = TypeFlags.Null | TypeFlags.Undefined | TypeFlags.Void | TypeFlags.Never;

const discriminant = "kind";

interface Field {
  readonly property: Property;
  readonly type: Type;
}

function getFields(checker: Checker, type: Type): Field[] {
  const properties = checker.getPropertiesOfType(type);
  const types = properties.length === 0 ? [] : checker.getTypeOfSymbol(properties);
  return properties.flatMap((property, index) => {
    const fieldType = types[index];
    return fieldType === undefined ? [] : [{ property, type: fieldType }];
  });
}

/**
 * Fields are listed per `kind`. Otherwise, a field of one kind would mask the removal of a field
 * with the same name from another.
 */
function getVariants(fields: readonly Field[]): string[] {
  const field = fields.find(({ property }) => property.name === discriminant);
  const kinds = field === undefined ? [] : getStringLiterals(field.type);
  return kinds.length === 0 ? [""] : kinds.map((kind) => `{${discriminant}=${kind}}`);
}

function getPrimitiveName(type: Type): string | undefined {
  // A branded primitive is an intersection.
  const parts = type.isIntersectionType() ? type.getTypes() : [type];
  const flags = parts.reduce((all, part) => all | part.flags, 0);
  if (flags & TypeFlags.StringLike) return "string";
  if (flags & TypeFlags.NumberLike) return "number";
  return flags & TypeFlags.BooleanLike ? "boolean" : undefined;
}
