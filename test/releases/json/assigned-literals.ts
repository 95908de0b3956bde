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
} from "typescript/unstable/ast";
import { type Symbol as Property, type Type, TypeFlags } from "typescript/unstable/sync";
import type { Program } from "./program.js";
import { type AssignedLiterals, stringLiteralsOf } from "./shape.js";

type Assignment = PropertyAssignment | ShorthandPropertyAssignment;

/**
 * Recovers the values of a field that is declared as `string` but is filled from a union of literals, such as
 * the `status` of a member. It follows object literals, property reads and local variables, but not calls.
 * A lone literal or one that contains spaces is a message rather than an enum value, and is ignored.
 */
export function assignedLiterals({ checker, nodes }: Program): AssignedLiterals {
  const assignments = nodes.filter(
    (node) => isPropertyAssignment(node) || isShorthandPropertyAssignment(node),
  );
  const names = assignments.map(({ name }) => (isIdentifier(name) ? name.text : ""));
  const declarationsFilled = memoize((assignment: Assignment): readonly Node[] => {
    const literal = assignment.parent;
    const target = isObjectLiteralExpression(literal) && checker.getContextualType(literal);
    const declared = membersOf(target || undefined).flatMap((member) =>
      declarationsOf(checker.getPropertyOfType(member, assignment.name.getText())),
    );
    return [assignment, ...declared];
  });

  function ofProperty(property: Property | undefined, visited: Set<Node>): string[] {
    const declarations = declarationsOf(property);
    return assignments
      .filter((_, index) => names[index] === property?.name)
      .filter((one) => declarationsFilled(one).some((node) => declarations.includes(node)))
      .flatMap((one) =>
        ofExpression(isPropertyAssignment(one) ? one.initializer : one.name, visited),
      );
  }

  function ofExpression(node: Node, visited: Set<Node>): string[] {
    if (visited.has(node)) return [];
    visited.add(node);
    const ofAll = (...parts: Node[]) => parts.flatMap((part) => ofExpression(part, visited));
    if (isParenthesizedExpression(node)) return ofAll(node.expression);
    if (isConditionalExpression(node)) return ofAll(node.whenTrue, node.whenFalse);
    if (isBinaryExpression(node) && node.operatorToken.kind === SyntaxKind.QuestionQuestionToken) {
      return ofAll(node.left, node.right);
    }
    // In `{ status }`, the type at the location is that of the property, which is already widened.
    const variable = isIdentifier(node) ? checker.getResolvedSymbol(node) : undefined;
    const type = variable ? checker.getTypeOfSymbol(variable) : checker.getTypeAtLocation(node);
    if (!isWideString(type)) {
      const literals = type === undefined ? [] : stringLiteralsOf(type);
      return literals.length > 1 ? literals.filter((value) => !value.includes(" ")) : [];
    }
    if (isPropertyAccessExpression(node))
      return ofProperty(checker.getSymbolAtLocation(node), visited);
    const declaration = variable?.valueDeclaration?.resolve();
    if (declaration === undefined) return [];
    if (isVariableDeclaration(declaration) && declaration.initializer !== undefined) {
      return ofAll(declaration.initializer);
    }
    if (!isBindingElement(declaration)) return [];
    const name = (declaration.propertyName ?? declaration.name)?.getText() ?? "";
    return membersOf(checker.getTypeAtLocation(declaration.parent)).flatMap((source) =>
      ofProperty(checker.getPropertyOfType(source, name), visited),
    );
  }

  return memoize((property: Property) =>
    isWideString(checker.getTypeOfSymbol(property)) ? ofProperty(property, new Set()) : [],
  );
}

function isWideString(type: Type | undefined): boolean {
  return membersOf(type).some(({ flags }) => flags & TypeFlags.String);
}

function membersOf(type: Type | undefined): readonly Type[] {
  if (type === undefined) return [];
  return type.isUnionType() ? type.getTypes() : [type];
}

function declarationsOf(property: Property | undefined): Node[] {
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
