import type { DecodeOptions, WorkOptions } from "../index.js";

/** The same for each copy of this package. */
const DECLARED = Symbol.for("ticketrail.declared");

/** The option that all decorators have. */
export interface TransactionOption {
  /** Runs the method in the inbox's transaction, which it gets as its third argument. Default false. */
  transaction?: boolean | undefined;
}

/** The options of {@link Handle}. Those of a worker replace the module's. */
export interface HandleOptions extends Omit<WorkOptions<unknown>, "signal">, TransactionOption {}

/** The options of {@link Step}. */
export interface StepOptions extends DecodeOptions<unknown>, TransactionOption {}

/** The options of {@link Undo}. */
export interface UndoStepOptions extends StepOptions {
  /** The name of a method of the same provider, which finds out whether a call that did not end took effect. */
  ask?: string | undefined;
}

/** @internal What a decorator has said of a method. */
export interface Declared {
  kind: "handle" | "step" | "undo";
  queue: string;
  method: string | symbol;
  options: HandleOptions & UndoStepOptions;
}

/** Makes a provider's method the handler of a queue. It gets the body and the `Task`. */
export function Handle(queue: string, options: HandleOptions = {}): MethodDecorator {
  return declaring("handle", queue, options);
}

/** Makes a provider's method carry out the steps that come from a queue. It gets the saga's input and the `Call`. */
export function Step(queue: string, options: StepOptions = {}): MethodDecorator {
  return declaring("step", queue, options);
}

/** Makes a provider's method undo the steps that come from a queue. It gets the saga's input and the `Call`. */
export function Undo(queue: string, options: UndoStepOptions = {}): MethodDecorator {
  return declaring("undo", queue, options);
}

/** @internal What a class and those above it have declared. */
export function declaredOn(prototype: unknown): Declared[] {
  return (prototype as { [DECLARED]?: Declared[] } | null | undefined)?.[DECLARED] ?? [];
}

/** The list is kept on the prototype, and not on the function, so it outlasts other decorators that wrap the method. */
function declaring(kind: Declared["kind"], queue: string, options: Declared["options"]): MethodDecorator {
  return (prototype, method) => {
    if (typeof prototype === "function") throw new TypeError(`expected an instance method for ${queue}, but it is static`);
    const others = declaredOn(prototype).filter((old) => old.kind !== kind || old.queue !== queue || old.method !== method);
    Object.defineProperty(prototype, DECLARED, { value: [...others, { kind, queue, method, options }], configurable: true });
  };
}
