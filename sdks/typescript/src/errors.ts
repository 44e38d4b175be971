/** A call failed. `kind` says whether it may have taken effect. */
export abstract class ClientError extends Error {
  /** After `refused` and `unavailable` nothing happened. After `unknown`, the call may have taken effect. */
  abstract readonly kind: "refused" | "unavailable" | "unknown";
  /** The server's reason, such as `QUEUE_FULL`; empty if it gave none. */
  readonly reason: string;

  constructor(message: string, options: { reason?: string; cause?: unknown } = {}) {
    super(message, options);
    this.reason = options.reason ?? "";
  }
}

/** The server refused the call, or one message of it. Nothing happened. */
export class RefusedError extends ClientError {
  override readonly name = "RefusedError";
  readonly kind = "refused";
  /** Details of the reason. For a commit, `part` and `index` name the refused part. */
  readonly metadata: Readonly<Record<string, string>>;
  /** When to try again; `undefined` if waiting does not help. */
  readonly retryAfterMs: number | undefined;

  constructor(
    message: string,
    options: { reason?: string; metadata?: Readonly<Record<string, string>>; retryAfterMs?: number | undefined } = {},
  ) {
    super(message, options);
    this.metadata = options.metadata ?? {};
    this.retryAfterMs = options.retryAfterMs;
  }
}

/** No server accepted the call before its deadline. Nothing happened. */
export class UnavailableError extends ClientError {
  override readonly name = "UnavailableError";
  readonly kind = "unavailable";
}

/** The call may have taken effect. Send again with the same dedup id, or start the saga with the same id. */
export class UnknownError extends ClientError {
  override readonly name = "UnknownError";
  readonly kind = "unknown";
}

/** A setting or an argument is not valid. Nothing happened. */
export class ConfigError extends Error {
  override readonly name = "ConfigError";
}

/** @internal The text of whatever was thrown. */
export function textOf(error: unknown): string {
  // A failed connection to a name with several addresses has no message of its own.
  if (error instanceof AggregateError && error.message === "") return error.errors.map(textOf).join("; ");
  try {
    return String((error as { message?: string } | null | undefined)?.message ?? error);
  } catch {
    return "a value that cannot be shown";
  }
}
