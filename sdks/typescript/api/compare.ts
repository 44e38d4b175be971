// Compares two reports of API Extractor. That tool only says whether they differ, but an addition breaks no program.

import ts from "typescript";

/** Who makes the values of a type. A program's values must stay acceptable, and the SDK's must stay as they were promised. */
type Maker = "program" | "sdk";
type WithMembers = ts.ClassDeclaration | ts.InterfaceDeclaration | ts.TypeLiteralNode;

const OTHER = { program: "sdk", sdk: "program" } as const;

/** What a program that was written against the report `released` may miss in the report `current`. */
export function breakingChanges(released: string, current: string): string[] {
  const [before, after] = [declarationsOf(released), declarationsOf(current)];
  const changes = [...makersOf(before)].flatMap(([old, makers]) => {
    const name = nameOf(old);
    const candidates = after.filter((now) => nameOf(now) === name && (isExported(now) || !isExported(old)));
    const [first] = candidates;
    if (!first) return [`expected ${name}, but it is gone`];
    return [...makers].flatMap((maker) => {
      if (candidates.some((now) => fits(old, now, maker))) return [];
      if (!hasMembers(old) || !hasMembers(first)) return [changed(name, old, first)];
      const head = headFits(old, first) ? [] : [`${name}: expected \`${headOf(old)}\`, but it is \`${headOf(first)}\``];
      return [...head, ...memberChanges(old, first, maker)];
    });
  });
  return [...new Set(changes)];
}

function declarationsOf(report: string): ts.Node[] {
  const code = /^```ts\n(.*)^```$/ms.exec(report)?.[1] ?? "";
  const { statements } = ts.createSourceFile("report.d.ts", code, ts.ScriptTarget.Latest, true);
  if (statements.length === 0) throw new Error("expected declarations in a report of API Extractor, but it has none");
  return statements.flatMap((statement): readonly ts.Node[] =>
    ts.isVariableStatement(statement) ? statement.declarationList.declarations : [statement],
  );
}

/** Follows the types from the exports. The maker changes sides in each list of parameters. */
function makersOf(declarations: ts.Node[]): Map<ts.Node, Set<Maker>> {
  const makers = new Map<ts.Node, Set<Maker>>();
  const declare = (declaration: ts.Node, maker: Maker): void => {
    const known = makers.get(declaration) ?? new Set();
    if (known.has(maker)) return;
    makers.set(declaration, known.add(maker));
    visit(declaration, maker);
  };
  const visit = (node: ts.Node, maker: Maker): void => {
    const name = ts.isTypeReferenceNode(node)
      ? node.typeName
      : ts.isExpressionWithTypeArguments(node)
        ? node.expression
        : undefined;
    // A program need not give any member of this.
    if (maker === "program" && name?.getText() === "Partial") return;
    for (const named of declarations.filter((declaration) => nameOf(declaration) === name?.getText())) {
      declare(named, ts.isClassDeclaration(named) ? "sdk" : maker);
    }
    node.forEachChild((child) => visit(child, ts.isParameter(child) ? OTHER[maker] : maker));
  };
  const isType = (node: ts.Node) => ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node);
  for (const value of declarations.filter((declaration) => !isType(declaration))) declare(value, "sdk");
  for (const rest of declarations) if (!makers.has(rest)) declare(rest, "sdk");
  return makers;
}

function fits(old: ts.Node | undefined, now: ts.Node | undefined, maker: Maker): boolean {
  if (!old || !now) return old === now;
  if (ts.isUnionTypeNode(old) || ts.isUnionTypeNode(now)) return unionFits(alternativesOf(old), alternativesOf(now), maker);
  if (old.kind !== now.kind) return false;
  if (hasMembers(old) && hasMembers(now)) return headFits(old, now) && memberChanges(old, now, maker).length === 0;
  if (ts.isFunctionLike(old) && ts.isFunctionLike(now)) return signatureFits(old, now, maker);
  const [parts, others] = [old.getChildren(), now.getChildren()];
  if (parts.length === 0) return textOf(old) === textOf(now);
  return parts.length === others.length && parts.every((part, index) => fits(part, others[index], maker));
}

/** The SDK may accept more. What it gives may only gain strings, as an enum gains values. */
function unionFits(old: readonly ts.Node[], now: readonly ts.Node[], maker: Maker): boolean {
  const added = now.filter((type) => !old.some((other) => fits(other, type, maker)));
  const isEnum = (types: readonly ts.Node[]) =>
    types.every((type) => ts.isLiteralTypeNode(type) && ts.isStringLiteral(type.literal));
  const isKept = old.every((type) => now.some((other) => fits(type, other, maker)));
  return isKept && (maker === "program" || added.length === 0 || isEnum(now));
}

function signatureFits(old: ts.SignatureDeclaration, now: ts.SignatureDeclaration, maker: Maker): boolean {
  const keeps = (parameter: ts.ParameterDeclaration, other: ts.ParameterDeclaration | undefined): boolean =>
    other !== undefined &&
    !parameter.dotDotDotToken === !other.dotDotDotToken &&
    (isOptional(parameter) === isOptional(other) || (maker === "sdk" && isOptional(other))) &&
    fits(parameter.type, other.type, OTHER[maker]);
  return (
    headFits(old, now) &&
    isOptional(old) === isOptional(now) &&
    fits(old.type, now.type, maker) &&
    old.parameters.every((parameter, index) => keeps(parameter, now.parameters[index])) &&
    // A program's callback ignores further arguments.
    (maker === "program" || now.parameters.slice(old.parameters.length).every(isOptional))
  );
}

function memberChanges(old: WithMembers, now: WithMembers, maker: Maker): string[] {
  const namesakes = (owner: WithMembers, member: ts.Node) =>
    [...owner.members].filter((other) => nameOf(other) === nameOf(member));
  const pathOf = (member: ts.Node) => `${nameOf(old)}.${nameOf(member)}`;
  const changes = [];
  for (const member of old.members) {
    const candidates = namesakes(now, member);
    if (!candidates[0]) changes.push(`expected ${pathOf(member)}, but it is gone`);
    else if (!candidates.some((other) => fits(member, other, maker)))
      changes.push(changed(pathOf(member), member, candidates[0]));
  }
  for (const member of now.members) {
    const isRequired = maker === "program" ? !isOptional(member) : modifiersOf(member).includes("abstract");
    if (isRequired && namesakes(old, member).length === 0)
      changes.push(`expected the new ${pathOf(member)} to be optional, but it is required`);
  }
  return changes;
}

function changed(path: string, old: ts.Node, now: ts.Node): string {
  return `${path}: expected \`${textOf(old)}\`, but it is \`${textOf(now)}\``;
}

function headFits(old: WithMembers | ts.SignatureDeclaration, now: WithMembers | ts.SignatureDeclaration): boolean {
  return headOf(old) === headOf(now);
}

/** The modifiers, the kind, the type parameters and the supertypes. */
function headOf(node: WithMembers | ts.SignatureDeclaration): string {
  if (ts.isTypeLiteralNode(node)) return "";
  const generics = node.typeParameters ? `<${node.typeParameters.map(textOf).join(", ")}>` : "";
  const kind = ts.isClassDeclaration(node) ? ["class"] : ts.isInterfaceDeclaration(node) ? ["interface"] : [];
  const supertypes = hasMembers(node) ? (node.heritageClauses ?? []).map(textOf) : [];
  return [...modifiersOf(node).filter((modifier) => modifier !== "export"), ...kind, nameOf(node) + generics, ...supertypes].join(
    " ",
  );
}

function hasMembers(node: ts.Node): node is WithMembers {
  return ts.isClassDeclaration(node) || ts.isInterfaceDeclaration(node) || ts.isTypeLiteralNode(node);
}

function alternativesOf(type: ts.Node): readonly ts.Node[] {
  return ts.isUnionTypeNode(type) ? type.types : [type];
}

function isOptional(node: ts.Node): boolean {
  const { questionToken, dotDotDotToken } = node as Partial<ts.ParameterDeclaration>;
  return (questionToken ?? dotDotDotToken) !== undefined;
}

function isExported(node: ts.Node): boolean {
  return (ts.getCombinedModifierFlags(node as ts.Declaration) & ts.ModifierFlags.Export) !== 0;
}

function modifiersOf(node: ts.Node): string[] {
  return ((ts.canHaveModifiers(node) && ts.getModifiers(node)) || []).map(textOf);
}

function nameOf(node: ts.Node): string {
  return ts.isConstructorDeclaration(node) ? "constructor" : ((node as ts.NamedDeclaration).name?.getText() ?? "");
}

/** On one line, and without the report's comments. */
function textOf(node: ts.Node): string {
  return node
    .getText()
    .replace(/^\s*\/\/.*$/gm, "")
    .replace(/\s+/g, " ");
}
