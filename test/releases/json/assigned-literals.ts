import {
  isBinaryExpression,
  isBindingElement,
  isConditionalExpression,
  isIdentifier,
  isObjectLiteralExpression,
  isParenthesizedExpression,
  isPropertyAccessExpression,
  isPropertyAssignment,
  isShorthandPropertyAssignment,
  isVariableDeclaration,
  type Node,
  type PropertyAssignment,
  type ShorthandPropertyAssignment,
  SyntaxKind,
} from "typescript/ast";
import { type Symbol as Property, type Type, TypeFlags } from "typescript/sync";
import type { Program } from "./program.js";
import { type AssignedLiterals, getStringLiterals } from "./shape.js";

type Assignment = PropertyAssignment | ShorthandPropertyAssignment;

/**
 * Recovers the values of a field that is declared as `string` but is filled from a union of literals, such as
 * the `status` of a member. It follows object literals, property reads and local variables, but not calls.
 * A lone literal or one that contains spaces is a message rather than an enum value, and is ignored.
 */
export function createLiteralResolver({ checker, nodes }: Program): AssignedLiterals {
  const assignments = nodes.filter(
    (node) => isPropertyAssignment(node) || isShorthandPropertyAssignment(node),
  );
  const names = assignments.map(({ name }) => (isIdentifier(name) ? name.text : ""));
  const assignedDeclarations = memoize((assignment: Assignment): readonly Node[] => {
    const literal = assignment.parent;
    const target = isObjectLiteralExpression(literal) && checker.getContextualType(literal);
    const declared = unionMembers(target || undefined).flatMap((member) =>
      resolveDeclarations(checker.getPropertyOfType(member, assignment.name.getText())),
    );
    return [assignment, ...declared];
  });

  function literalsFromProperty(property: Property | undefined, visited: Set<Node>): string[] {
    const declarations = resolveDeclarations(property);
    return assignments
      .filter((_, index) => names[index] === property?.name)
      .filter((assignment) =>
        assignedDeclarations(assignment).some((node) => declarations.includes(node)),
      )
      .flatMap((assignment) =>
        literalsFromExpression(
          isPropertyAssignment(assignment) ? assignment.initializer : assignment.name,
          visited,
        ),
      );
  }

  function literalsFromExpression(node: Node, visited: Set<Node>): string[] {
    if (visited.has(node)) return [];
    visited.add(node);
    const literalsFromAll = (...parts: Node[]) =>
      parts.flatMap((part) => literalsFromExpression(part, visited));
    if (isParenthesizedExpression(node)) return literalsFromAll(node.expression);
    if (isConditionalExpression(node)) return literalsFromAll(node.whenTrue, node.whenFalse);
    if (isBinaryExpression(node) && node.operatorToken.kind === SyntaxKind.QuestionQuestionToken) {
      return literalsFromAll(node.left, node.right);
    }
    // In `{ status }`, the type at the location is that of the property, which is already widened.
    const variable = isIdentifier(node) ? checker.getResolvedSymbol(node) : undefined;
    const type = variable ? checker.getTypeOfSymbol(variable) : checker.getTypeAtLocation(node);
    if (!isWideString(type)) {
      const literals = type === undefined ? [] : getStringLiterals(type);
      return literals.length > 1 ? literals.filter((value) => !value.includes(" ")) : [];
    }
    if (isPropertyAccessExpression(node))
      return literalsFromProperty(checker.getSymbolAtLocation(node), visited);
    const declaration = variable?.valueDeclaration?.resolve();
    if (declaration === undefined) return [];
    if (isVariableDeclaration(declaration) && declaration.initializer !== undefined) {
      return literalsFromAll(declaration.initializer);
    }
    if (!isBindingElement(declaration)) return [];
    const name = (declaration.propertyName ?? declaration.name)?.getText() ?? "";
    const defaults = declaration.initializer ? literalsFromAll(declaration.initializer) : [];
    const assigned = unionMembers(checker.getTypeAtLocation(declaration.parent)).flatMap((source) =>
      literalsFromProperty(checker.getPropertyOfType(source, name), visited),
    );
    return [...assigned, ...defaults];
  }

  return memoize((property: Property) =>
    isWideString(checker.getTypeOfSymbol(property))
      ? literalsFromProperty(property, new Set())
      : [],
  );
}

function isWideString(type: Type | undefined): boolean {
  return unionMembers(type).some(({ flags }) => flags & TypeFlags.String);
}

function unionMembers(type: Type | undefined): readonly Type[] {
  if (type === undefined) return [];
  return type.isUnionType() ? type.getTypes() : [type];
}

function resolveDeclarations(property: Property | undefined): Node[] {
  return property?.declarations.flatMap((handle) => handle.resolve() ?? []) ?? [];
}

function memoize<Key, Value>(compute: (key: Key) => Value): (key: Key) => Value {
  const cache = new Map<Key, Value>();
  return (key) => {
    const value = cache.get(key) ?? compute(key);
    cache.set(key, value);
    return value;
  };
}
