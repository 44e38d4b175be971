// `z.json()` declares no type, so its integers stay exact, but it rejects a bigint. A double cannot stand in for that, since a
// transform further out would see the rounded number. So this lets the bigint through, in the SDK's own parses only.

interface Payload {
  value: unknown;
}

/** What this uses of a schema of Zod 4. */
interface Zod {
  _zod: {
    def: { type: string; checks?: unknown[]; format?: string; getter?: unknown; options?: Zod[]; element?: Zod; valueType?: Zod };
    innerType?: Zod;
    run: (payload: Payload, context: object) => Payload | Promise<Payload>;
  };
}

const EXACT = Symbol("exact integers");
/** Zod hands these parameters of a parse to each schema. A parse without them is as it was. */
export const EXACT_INTEGERS: object = { [EXACT]: true };

const wrapped = new WeakSet<Zod>();

/** Whether this is `z.json()`. If so, it passes a large bigint from now on, in each parse with `EXACT_INTEGERS`. */
export function adoptJson(schema: object): boolean {
  const { def, innerType: union } = (schema as Partial<Zod>)._zod ?? {};
  const options = union?._zod.def.options ?? [];
  if (!union || options.map(({ _zod }) => _zod.def.type).join() !== "string,number,boolean,null,array,record") return false;
  const parts = [options[4]!._zod.def.element!, options[5]!._zod.def.valueType!];
  const isChecked = [union, options[1]!].some(({ _zod }) => _zod.def.checks?.length || _zod.def.format);
  if (isChecked || parts.some(({ _zod }) => _zod.def.getter !== def?.getter)) return false;
  // A copy, as `describe` makes one, may have a union of its own, whose parts lead back to the original.
  for (const inner of [union, ...parts.map(({ _zod }) => _zod.innerType!)]) passLargeIntegers(inner);
  return true;
}

function passLargeIntegers(union: Zod): void {
  if (wrapped.has(union)) return;
  wrapped.add(union);
  const { run } = union._zod;
  union._zod.run = (payload, context) => {
    const isLarge = typeof payload.value === "bigint" && !Number.isSafeInteger(Number(payload.value));
    return isLarge && EXACT in context ? payload : run(payload, context);
  };
}
