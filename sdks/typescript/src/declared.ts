// Which type a schema declares for each number. Standard Schema has no way to ask, so this reads the definitions of Zod 3, Zod 4
// and Valibot, and runs none of the user's checks or transforms.

import type { Form } from "./numbers.js";
import { adoptJson } from "./zod-json.js";

/** The fields of a definition that matter here, in any of those libraries. Where they hold schemas, they are `object`s. */
interface Definition {
  type?: unknown;
  typeName?: string;
  coerce?: boolean;
  format?: string;
  checks?: { kind?: string; _zod?: { def: { format?: string } } }[];
  kind?: string;
  pipe?: Definition[];
  effect?: { type: string };
  getter?: () => object;
  innerType?: object;
  wrapped?: object;
  schema?: object;
  in?: object;
  out?: object;
  left?: object;
  right?: object;
  options?: unknown[];
  shape?: Fields | (() => Fields);
  entries?: Fields;
  catchall?: object;
  unknownKeys?: string;
  element?: object;
  item?: object;
  items?: object[];
  rest?: object | null;
  valueType?: object;
  value?: unknown;
  values?: object;
  literal?: unknown;
  fallback?: unknown;
}

type Fields = Record<string, object>;

/** The types that a value may have, without wrappers such as `optional`. A union gives several, and a field that is dropped none. */
export type Declared = readonly Definition[];

/** Takes any value, as `unknown` does. */
const UNTYPED: Definition = { type: "untyped" };
/** Code of the user's sees the value first. The types beside this one are those of its result. */
const FUNCTION: Definition = { type: "function" };
/** A later step of a pipe may take the value, or a part of it, as something other than a double. */
const PIPED: Definition = { type: "piped" };
/** A later step of a pipe takes the value as a `number` that is an integer. */
const TO_INTEGER: Definition = { type: "toInteger" };
/** A fallback may replace the value, or a later step may convert it. So a bigint in place of a number need not be an error. */
const LENIENT: Definition = { type: "lenient" };

const OBJECTS = new Set(["object", "loose_object", "strict_object", "object_with_rest"]);
const TUPLES = new Set(["tuple", "loose_tuple", "strict_tuple", "tuple_with_rest"]);
const LITERALS = new Set(["literal", "enum", "nativeenum", "picklist"]);
const UNIONS = new Set(["union", "discriminatedunion", "variant", "intersect"]);
const STRINGS = new Set(["string", "template_literal"]);
const OTHERS = ["boolean", "null", "undefined", "void", "never"];
const HOLDERS = new Set([...OBJECTS, ...TUPLES, "array", "record"]);
const TYPED = new Set([...HOLDERS, ...LITERALS, ...STRINGS, ...OTHERS]);
/** Certainly reject a missing value. */
const REQUIRED = new Set([...HOLDERS, ...STRINGS, "number", "bigint", "boolean"]);

const SEARCHED_MAX = 10_000;

const known = new WeakMap<object, Declared>();

/** The types of a whole body; `undefined` for a schema of another library. */
export function declaredBy(schema: { "~standard": object }): Declared | undefined {
  const { vendor } = schema["~standard"] as { vendor?: unknown };
  const isReadable = (vendor === "zod" || vendor === "valibot") && nameOf(definitionOf(schema)) !== "";
  return isReadable ? typesOf(schema) : undefined;
}

/** The types of `holder[key]`, given those of the object or array `holder`. */
export function declaredAt(types: Declared, holder: Record<string, unknown>, key: string): Declared {
  if (types.length === 1) return partOf(types[0]!, holder, key);
  // A function may change the fields that tell a union's branches apart.
  const branches = types.includes(FUNCTION) ? types : types.filter((type) => mayBeBranch(type, holder));
  return [...new Set(branches.flatMap((type) => partOf(type, holder, key)))];
}

/** The same without the branches of a union whose required field `holder` lacks. */
export function declaredAtIfComplete(types: Declared, holder: Record<string, unknown>, key: string): Declared {
  const isComplete = (type: Definition) =>
    !OBJECTS.has(nameOf(type)) || Object.entries(fieldsOf(type)).every(([name, field]) => name in holder || !isRequired(field));
  return declaredAt(types.includes(FUNCTION) ? types : types.filter(isComplete), holder, key);
}

function isRequired(schema: object): boolean {
  const type = definitionOf(schema);
  if (type.coerce || hasFallback(type)) return false;
  const inner = nameOf(type) === "nullable" ? (type.innerType ?? type.wrapped) : type.in;
  if (inner) return isRequired(inner);
  return LITERALS.has(nameOf(type)) ? !valuesOf(type).includes(undefined) : REQUIRED.has(nameOf(type));
}

/** An integer is rounded only for what is certainly a double. */
export function formOf(types: Declared): Form {
  const forms = new Set(types.flatMap(formsOf));
  const [isConverted, isPiped] = [types.includes(FUNCTION), types.includes(PIPED)];
  if (forms.size === 0) return isConverted ? "movable" : "untyped";
  if (forms.size === 1 && forms.has("bigint")) {
    if (types.includes(TO_INTEGER)) return isConverted ? "unrounded" : "bigintIfUnrounded";
    return isConverted ? "bigintIfLarge" : "bigint";
  }
  if (mayLoseBigint(types, forms)) return "unrounded";
  if (forms.has("bigint")) return "untyped";
  if (forms.has("untyped")) return isPiped ? "unrounded" : isConverted ? "movable" : "untyped";
  if (forms.size > 1) return "unrounded";
  if (forms.has("integer")) return isConverted ? "unrounded" : "integer";
  // What may be a string or a number is often an id.
  return forms.has("double") && !isPiped && !types.some((type) => STRINGS.has(nameOf(type))) ? "double" : "unrounded";
}

/** Whether a number type may round a bigint, or hide that it has rejected one, where another type would take it. */
function mayLoseBigint(types: Declared, forms: Set<Form>): boolean {
  if (!forms.has("bigint") && !forms.has("untyped")) return false;
  if (types.includes(TO_INTEGER) || (types.includes(FUNCTION) && forms.has("integer"))) return true;
  const hasNumber = [...forms].some((form) => form !== "bigint" && form !== "untyped");
  return hasNumber && types.some((type) => type === LENIENT || (type.coerce && nameOf(type) === "number"));
}

function formsOf(type: Definition): Form[] {
  const name = nameOf(type);
  if (type === UNTYPED) return ["untyped"];
  if (name === "bigint") return ["bigint"];
  if (name === "number" || name === "date") return [isInteger(type) ? "integer" : "double"];
  if (!LITERALS.has(name)) return [];
  return valuesOf(type).flatMap((value) => (typeof value === "bigint" ? "bigint" : typeof value === "number" ? "unrounded" : []));
}

function isIntegerStep(step: Definition): boolean {
  return step.type === "integer" || step.type === "safe_integer";
}

function isInteger(type: Definition): boolean {
  for (const step of stepsOf(type)) {
    if (step.kind === "transformation") break;
    if (isIntegerStep(step)) return true;
  }
  return [type.format, ...(type.checks ?? []).map((check) => check.kind ?? check._zod?.def.format)].some((format) =>
    format?.includes("int"),
  );
}

function typesOf(schema: object | null | undefined): Declared {
  if (!schema) return [];
  let types = known.get(schema);
  if (!types) {
    // A lazy schema may lead back to itself.
    known.set(schema, [UNTYPED]);
    const type = definitionOf(schema);
    types = adoptJson(schema) ? [UNTYPED] : [...unwrapped(type), ...(hasFallback(type) ? [LENIENT] : [])];
    known.set(schema, types);
  }
  return types;
}

function hasFallback(type: Definition): boolean {
  return nameOf(type) === "catch" || type.fallback !== undefined || (type.pipe ?? []).some(hasFallback);
}

function unwrapped(type: Definition): Declared {
  const name = nameOf(type);
  if (type.pipe && !(name === "number" && isInteger(type))) {
    const steps = stepsOf(type);
    return [...piped(steps.filter(({ kind }) => kind === "schema")), ...(steps.some(isIntegerStep) ? [PIPED, TO_INTEGER] : [])];
  }
  if (name === "number" || name === "bigint" || name === "date") return [type];
  if (name === "pipe" || name === "pipeline") return piped([type.in, type.out]);
  if (type.effect?.type === "preprocess") return piped([UNTYPED, type.schema]);
  if (UNIONS.has(name)) return (type.options as object[]).flatMap(typesOf);
  if (name === "intersection") return [type.left, type.right].flatMap(typesOf);
  if (name === "branded") return typesOf(type.type as object);
  // Valibot may choose a lazy schema by its input.
  if (name === "lazy" && type.getter?.length === 0) return typesOf(type.getter());
  const inner = type.innerType ?? type.wrapped ?? type.schema;
  if (inner) return typesOf(inner);
  return TYPED.has(name) && !type.coerce ? [type] : [UNTYPED];
}

/** The first schema of a pipe decides, unless it takes anything. */
function piped(schemas: (object | undefined)[]): Declared {
  const steps = schemas.map(typesOf);
  const first = steps.findIndex((types) => types.some((type) => type !== UNTYPED && type !== LENIENT));
  if (first < 0) return [UNTYPED];
  const later = schemas.slice(first + 1).filter((schema) => schema && nameOf(definitionOf(schema)) !== "transform");
  const isPiped = later.some((schema) => formOf(typesOf(schema)) !== "double");
  const marks = later.flatMap(typesOf).flatMap((type) => {
    if (type === TO_INTEGER || isInteger(type)) return [TO_INTEGER];
    return type === LENIENT || HOLDERS.has(nameOf(type)) ? [LENIENT] : [];
  });
  return [...(first > 0 ? [FUNCTION] : []), ...steps[first]!, ...(isPiped ? [PIPED] : []), ...marks];
}

/** Whether a number type within may coerce a bigint, or replace it. This also adopts each `z.json()` there. */
export function mayHideBigint(top: Declared): boolean {
  const found = new Map([[top, top.includes(LENIENT)]]);
  for (const [types, isLenient] of found) {
    // A recursive schema may be made anew at each level.
    if (found.size > SEARCHED_MAX) break;
    for (const part of types.flatMap(partsOf)) found.set(part, isLenient || part.includes(LENIENT) || found.get(part) === true);
  }
  return [...found].some(([types, isLenient]) =>
    types.some((type) => nameOf(type) === "number" && (isLenient || (type.coerce && isInteger(type)))),
  );
}

function partsOf(type: Definition): Declared[] {
  if (!HOLDERS.has(nameOf(type))) return [];
  const isList = nameOf(type) === "array" || TUPLES.has(nameOf(type));
  // The last key stands for all others.
  return [...Object.keys(type.items ?? fieldsOf(type)), "-1"].map((key) => partOf(type, isList ? [] : {}, key));
}

function partOf(type: Definition, holder: object, key: string): Declared {
  if ([UNTYPED, FUNCTION, PIPED, TO_INTEGER, LENIENT].includes(type)) return [type];
  const name = nameOf(type);
  const others = type.unknownKeys === "passthrough" || name.startsWith("loose_") ? UNTYPED : (type.catchall ?? type.rest);
  if (Array.isArray(holder)) {
    if (name === "array") return typesOf(type.element ?? type.item ?? (type.type as object));
    return TUPLES.has(name) ? typesOf(type.items?.[Number(key)] ?? others) : [];
  }
  if (name === "record") return typesOf(type.valueType ?? (type.value as object));
  if (!OBJECTS.has(name)) return [];
  const fields = fieldsOf(type);
  return typesOf(Object.hasOwn(fields, key) ? fields[key] : others);
}

/** An object is of no branch whose literal field has another value. */
function mayBeBranch(type: Definition, holder: Record<string, unknown>): boolean {
  if (!OBJECTS.has(nameOf(type))) return true;
  return Object.entries(fieldsOf(type)).every(([key, schema]) => {
    const [field, given] = [definitionOf(schema), holder[key] as string | number | bigint | boolean | object | undefined];
    if (given === undefined || typeof given === "object" || !LITERALS.has(nameOf(field))) return true;
    // As text, since a number may or may not have become a bigint yet.
    return valuesOf(field).map(String).includes(String(given));
  });
}

function definitionOf(schema: object): Definition {
  const { _zod, _def } = schema as { _zod?: { def: Definition }; _def?: Definition };
  return _zod?.def ?? _def ?? schema;
}

function nameOf({ type, typeName }: Definition): string {
  return typeName?.slice("Zod".length).toLowerCase() ?? (typeof type === "string" ? type : "");
}

function fieldsOf({ shape, entries = {} }: Definition): Fields {
  return typeof shape === "function" ? shape() : (shape ?? entries);
}

function valuesOf({ values, entries, options, value, literal }: Definition): unknown[] {
  return Object.values(values ?? entries ?? options ?? [value ?? literal]);
}

/** Valibot's pipe is a copy of its first schema, with a list of all its steps. */
function stepsOf(type: Definition): Definition[] {
  return type.pipe?.flatMap(stepsOf) ?? [type];
}
