import { ConfigError, textOf } from "../errors.js";
import { checkToken, readFilesAgain, type Settings } from "../settings.js";
import { now } from "../time.js";

/** How long credentials are used before their sources are asked again. */
const MAX_AGE_MS = 1_000;
/** How long the nodes may take to learn of a new token. */
const NEW_TOKEN_GRACE_MS = 10_000;

export type TokenSource = () => string | Promise<string>;

/** Keeps the token and the certificates in the settings up to date. The last ones stay if their source fails. */
export class Credentials {
  readonly #settings: Settings;
  readonly #source: TokenSource | undefined;
  readonly #warn: (warning: string) => void;
  #isFailing = false;
  #readAt = now();
  #changedAt = -Infinity;
  #asking: Promise<void> | undefined;

  constructor(settings: Settings, source: TokenSource | undefined, warn: (warning: string) => void) {
    this.#warn = warn;
    this.#settings = settings;
    this.#source = source;
  }

  /** Returns a promise only while there is no token yet. Later, a slow source delays no call. */
  refresh(): Promise<void> | undefined {
    if (this.#source && this.#settings.token === undefined) return this.#ask();
    if (now() - this.#readAt >= MAX_AGE_MS) void this.renew();
    return undefined;
  }

  /** Whether the token has replaced another so lately that a node may not know it yet. */
  get isTokenNew(): boolean {
    return now() - this.#changedAt < NEW_TOKEN_GRACE_MS;
  }

  /** Whether the token's source has failed when it was last asked. */
  get isFailing(): boolean {
    return this.#isFailing;
  }

  /** Asks all sources now. */
  async renew(): Promise<void> {
    this.#readAt = now();
    const { token } = this.#settings;
    const unreadable = readFilesAgain(this.#settings);
    const problem = await this.#ask().then(() => unreadable, textOf);
    if (problem !== undefined && !this.#isFailing) this.#warn(`the last credentials stay in use: ${problem}`);
    this.#isFailing = problem !== undefined;
    if (token !== undefined && token !== this.#settings.token) this.#changedAt = now();
  }

  #ask(): Promise<void> {
    const source = this.#source;
    if (!source) return Promise.resolve();
    const ask = async () => {
      try {
        this.#settings.token = checkToken(await source());
      } catch (cause) {
        throw new ConfigError(`expected a token from tokenFunction, but ${textOf(cause)}`, { cause });
      }
    };
    return (this.#asking ??= ask().finally(() => (this.#asking = undefined)));
  }
}
