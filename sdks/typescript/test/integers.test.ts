// Generated schemas of Zod 3, Zod 4 and Valibot, with integers near and beyond 2^53. `SEED` chooses other ones.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { it } from "node:test";

import type { StandardSchema } from "@ticketrail/client";
import { runHandler } from "@ticketrail/client/testing";
import * as v from "valibot";
import { z } from "zod";
import { z as z3 } from "zod/v3";

const SEED = process.env.SEED ?? "1";
const SCHEMAS = 400;
const FALLBACK = "fallback";
const REFUSED = "refused";
/** The wrappers that leave a valid value as it is. */
const PASSING = ["optional", "lazy", "refine", "catch", "preprocess"] as const;

type Schema = StandardSchema<unknown>;
type Leaf = "double" | "integer" | "coercedInteger" | "bigint" | "coercedBigint" | "string" | "any" | "json";
type Wrapper = "optional" | "lazy" | "refine" | "catch" | "preprocess" | "toString" | "toBigint" | "toInteger";
type Holder = "object" | "array" | "tuple" | "record" | "variant";

/** One library's way to write each part. */
interface Library<S> {
  leaves: Record<Leaf, () => S>;
  wrappers: Record<Wrapper | Holder, (inner: S) => S>;
  union(first: S, second: S): S;
}

const same = (value: unknown) => value;
const toText = (value: unknown) => String(value);
const toBigint = (value: unknown) =>
  value === FALLBACK ? value : BigInt(String(value).includes("e+") ? Number(value) : (value as number));

/** Zod 3 has the same names for all of these. */
function zod(of: typeof z, json: () => z.ZodType): Library<z.ZodType> {
  const [tag, integer] = [(is: string, a: z.ZodType) => of.object({ is: of.literal(is), a }), () => of.coerce.number().int()];
  return {
    leaves: {
      ...{ double: () => of.number(), integer: () => of.number().int(), coercedInteger: integer, bigint: () => of.bigint() },
      ...{ coercedBigint: () => of.coerce.bigint(), string: () => of.string(), any: () => of.unknown(), json },
    },
    wrappers: {
      optional: (inner) => inner.optional(),
      lazy: (inner) => of.lazy(() => inner),
      refine: (inner) => inner.refine(() => true),
      catch: (inner) => inner.catch(FALLBACK),
      preprocess: (inner) => of.preprocess(same, inner),
      toString: (inner: z.ZodType) => inner.transform(toText),
      toBigint: (inner) => inner.transform(toBigint),
      toInteger: (inner) => inner.pipe(integer()),
      object: (a) => of.object({ a }),
      array: (inner) => of.array(inner),
      tuple: (inner) => of.tuple([inner]),
      record: (inner) => of.record(of.string(), inner),
      variant: (inner) => of.discriminatedUnion("is", [tag("other", of.number()), tag("this", inner)]),
    },
    union: (first, second) => of.union([first, second]),
  };
}

const valibot: Library<v.GenericSchema> = {
  leaves: {
    ...{ double: v.number, integer: () => v.pipe(v.number(), v.integer()), bigint: v.bigint, string: v.string },
    coercedInteger: () => v.pipe(v.unknown(), v.transform(Number), v.integer()),
    coercedBigint: () => v.pipe(v.unknown(), v.transform(toBigint), v.bigint()),
    ...{ any: v.unknown, json: v.any },
  },
  wrappers: {
    optional: (inner) => v.optional(inner),
    lazy: (inner) => v.lazy(() => inner),
    refine: (inner) =>
      v.pipe(
        inner,
        v.check<unknown>(() => true),
      ),
    catch: (inner) => v.fallback(inner, FALLBACK),
    preprocess: (inner) => v.pipe(v.unknown(), v.transform(same), inner),
    toString: (inner: v.GenericSchema) => v.pipe(inner, v.transform(toText)),
    toBigint: (inner) => v.pipe(inner, v.transform(toBigint)),
    toInteger: (inner) => v.pipe(inner, v.transform(Number), v.integer()),
    object: (a) => v.object({ a }),
    array: (inner) => v.array(inner),
    tuple: (inner) => v.tuple([inner]),
    record: (inner) => v.record(v.string(), inner),
    variant: (a) =>
      v.variant("is", [v.object({ is: v.literal("other"), a: v.number() }), v.object({ is: v.literal("this"), a })]),
  },
  union: (first, second) => v.union([first, second]),
};

const zod3 = z3 as unknown as typeof z;
const LIBRARIES = {
  "Zod 4": zod(z, z.json),
  "Zod 3": zod(zod3, zod3.any),
  Valibot: valibot,
} as unknown as Record<string, Library<Schema>>;

/** A schema with one number in it. */
interface Case {
  schema: Schema;
  /** How it is made, as in `array(catch(integer))`. */
  name: string;
  /** The keys that lead to the number. */
  path: (string | 0)[];
}

class Dice {
  #throws = 0;
  constructor(private readonly seed: string) {}

  bits(count: number): bigint {
    return BigInt.asUintN(count, BigInt(`0x${createHash("sha256").update(`${this.seed} ${this.#throws++}`).digest("hex")}`));
  }

  pick<T>(choices: readonly T[]): T {
    return choices[Number(this.bits(16)) % choices.length]!;
  }
}

function generate(library: Library<Schema>, dice: Dice): Case {
  const wrap = ({ schema, name, path }: Case, part: Wrapper | Holder, ...keys: Case["path"]): Case => ({
    schema: library.wrappers[part](schema),
    name: `${part}(${name})`,
    path: [...keys, ...path],
  });
  const scalar = (depth: number): Case => {
    if (depth === 0) {
      const leaf = dice.pick(Object.keys(library.leaves) as Leaf[]);
      return { schema: library.leaves[leaf](), name: leaf, path: [] };
    }
    const [inner, part] = [
      scalar(depth - 1),
      dice.pick([...PASSING, "union", "union", "toString", "toBigint", "toInteger"] as const),
    ];
    if (part !== "union") return wrap(inner, part);
    const other = scalar(dice.pick([0, depth - 1]));
    return { schema: library.union(inner.schema, other.schema), name: `union(${inner.name}, ${other.name})`, path: [] };
  };
  let made = scalar(dice.pick([0, 1, 1, 2, 2, 3]));
  for (let levels = dice.pick([0, 1, 2]); levels > 0; levels--) {
    const holder = dice.pick(["object", "array", "tuple", "record", "variant"] as const);
    made = wrap(made, holder, holder === "array" || holder === "tuple" ? 0 : "a");
    if (dice.pick([true, false])) made = wrap(made, dice.pick(PASSING));
  }
  return made;
}

function integers(dice: Dice): bigint[] {
  const id = (1n << 60n) + dice.bits(60);
  const [held, written] = [BigInt(Number(id)), BigInt(String(Number(id)))];
  const near = [-1n, 0n, 1n, 2n].map((step) => 2n ** 53n + step);
  const sign = dice.pick([1n, 1n, -1n]);
  return [0n, dice.bits(8), dice.bits(52), ...near, id, held, written, 10n ** 21n, dice.bits(128)].map((value) => sign * value);
}

function bodyOf({ name, path }: Case, value: unknown): unknown {
  const holders = name.match(/object|array|tuple|record|variant/g) ?? [];
  return path.reduceRight((a, key, at) => (key === 0 ? [a] : holders[at] === "variant" ? { is: "this", a } : { a }), value);
}

/** The number's place in a result, or the fallback that has replaced it. */
function fieldOf({ path }: Case, result: unknown): unknown {
  return path.reduce((part, key) => (part === FALLBACK ? part : (part as Record<string, unknown>)[key]), result);
}

async function ownParse(made: Case, value: unknown): Promise<unknown> {
  const outcome = await made.schema["~standard"].validate(bodyOf(made, value));
  return outcome.issues ? REFUSED : fieldOf(made, outcome.value);
}

/** What a handler gets, and what it writes back. */
async function sdkParse(made: Case, integer: bigint): Promise<[unknown, unknown]> {
  let got: unknown;
  const text = JSON.stringify(bodyOf(made, "#")).replace('"#"', String(integer));
  const { code, output } = await runHandler((body) => (got = body), Buffer.from(text), { decode: made.schema });
  if (code === undefined) return [fieldOf(made, got), fieldOf(made, output)];
  assert.equal(code, "DECODE", `${made.name} with ${integer}`);
  return [REFUSED, REFUSED];
}

/** Its only number type is a plain one, and nothing makes another number of that. */
function isDouble({ name }: Case): boolean {
  return name.includes("double") && !/integer|\bbigint|coercedBigint|\bstring|any|json/i.test(name);
}

for (const [library, parts] of Object.entries(LIBRARIES)) {
  it(`${library}: an integer keeps its digits or is refused, unless its field is a double`, async (t) => {
    t.diagnostic(`SEED=${SEED}`);
    const dice = new Dice(`${SEED} ${library}`);
    const seen = { exact: 0, refused: 0, double: 0 };
    for (let count = 0; count < SCHEMAS; count++) {
      const made = generate(parts, dice);
      for (const integer of integers(dice)) {
        const [number, digits, label] = [Number(integer), String(integer), `${made.name} with ${integer}, SEED=${SEED}`];
        const [[got, written], own] = [await sdkParse(made, integer), await ownParse(made, number)];
        if (Number.isSafeInteger(number)) {
          // JSON has no bigints, so a field that is declared as one gets its integer as that.
          const allowed = /\bbigint|coercedBigint/.test(made.name) ? [own, await ownParse(made, integer)] : [own];
          assert.ok(allowed.includes(got), `${label}: got ${String(got)}, and not ${String(own)}`);
        } else if (got === REFUSED) {
          assert.ok(!isDouble(made) || made.name.includes("toBigint"), `${label}: a double was refused`);
          seen.refused++;
        } else if (isDouble(made)) {
          assert.equal(got, own, label);
          seen.double++;
        } else if (got === FALLBACK) {
          // Only as the schema's own verdict: on a number with these digits, or on any number.
          const verdicts = String(number) === digits ? [own] : await Promise.all([7, 7n].map((small) => ownParse(made, small)));
          assert.ok(
            verdicts.every((verdict) => verdict === FALLBACK),
            `${label}: a fallback hides it`,
          );
        } else {
          assert.deepEqual([String(got), String(written)], [digits, digits], label);
          seen.exact++;
        }
      }
    }
    for (const [outcome, count] of Object.entries(seen)) assert.ok(count > 100, `only ${count} were ${outcome}`);
  });
}
