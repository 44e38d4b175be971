import { statSync } from "node:fs";

import { ConfigError, textOf } from "../errors.js";
import { checkToken, readFilesAgain, type Settings, type TokenRequest } from "../settings.js";
import { now, sleep } from "../time.js";

/** How long credentials are used before their sources are asked again. */
const MAX_AGE_MS = 1_000;
/** How long the nodes may take to learn of a new token from a file. */
const NEW_TOKEN_GRACE_MS = 10_000;
/** How long the previous token is used after a node could not check the latest. */
const FALLBACK_MS = 5_000;

export interface Token {
  readonly text: string | undefined;
  /** When it replaced another. */
  readonly since: number;
}

export interface CredentialsOptions {
  /** Gets a warning if a hinted address shows another cluster id, or the token's source begins to fail. */
  onWarning: (warning: string) => void;
  /** `isForced`: the last token was refused. */
  tokenSource: ((request: TokenRequest, isForced: boolean) => string | Promise<string>) | undefined;
  /** Hears of each newer token that the server accepts. */
  onAccepted?: (token: string | undefined) => void;
}

/**
 * Keeps the token and the certificates in the settings up to date, and decides which token an attempt carries. The last ones stay
 * while their source fails or hangs.
 */
export class Credentials {
  readonly canChange: boolean;
  readonly #settings: Settings;
  readonly #options: CredentialsOptions;
  #latest: Token;
  #accepted: Token | undefined;
  /** Set until the provider has answered that refusal. */
  #refused: Token | undefined;
  #answeredRefusals = 0;
  /** Why the token's source has failed when it was last asked. */
  #problem: Error | undefined;
  #readAt = now();
  #askedAt = now();
  #forcedAt = -Infinity;
  #fallbackEnds = -Infinity;
  /** It never rejects. */
  #renewal: Promise<void> | undefined;

  constructor(settings: Settings, options: CredentialsOptions) {
    this.#settings = settings;
    this.#options = options;
    this.#latest = { text: settings.token, since: -Infinity };
    const file = settings.files.token;
    const isFile = file !== undefined && statSync(file, { throwIfNoEntry: false })?.isFile() !== false;
    this.canChange = settings.hasTokenProvider || isFile;
  }

  /** Returns a promise only while there is no token yet. Later, a slow source delays no call. */
  refresh(): Promise<unknown> | undefined {
    if (now() - this.#readAt >= MAX_AGE_MS) this.readFiles();
    if (this.#options.tokenSource && this.#latest.text === undefined) return this.ask(false);
    this.#renewIfDue();
    return undefined;
  }

  /** What the provider says, at most a second ago. The keeper's thread asks here too, so that only one call runs at a time. */
  async ask(isForced: boolean, refused?: string): Promise<string> {
    if (refused !== undefined && refused === this.#latest.text) {
      this.#refused = this.#latest;
      await this.#renewal;
      if (this.#refused === this.#latest) this.#force(false);
    } else if (isForced) this.#force(false);
    else this.#renewIfDue();
    await this.#renewal;
    if (this.#problem) throw this.#problem;
    return this.#latest.text ?? "";
  }

  choose(): Token {
    return this.#accepted && now() < this.#fallbackEnds ? this.#accepted : this.#latest;
  }

  isLatest(token: Token): boolean {
    return token === this.#latest;
  }

  onAccepted(token: Token): void {
    if (this.#accepted && token.since <= this.#accepted.since) return;
    this.#accepted = token;
    this.#options.onAccepted?.(token.text);
  }

  /** A handler may seldom make a call, and then needs the token that works for its worker. */
  onAcceptedInThread(text: string | undefined): void {
    this.readFiles();
    if (text === this.#latest.text) this.#accepted = this.#latest;
    else if (this.#accepted !== this.#latest) this.#accepted = { text, since: -Infinity };
  }

  onKeysOutage(token: Token): void {
    if (token !== this.#accepted) this.#fallbackEnds = now() + FALLBACK_MS;
  }

  /** A lease cannot wait, so the other token is tried: a provider may sign with a key before it publishes it. */
  onLeaseRefused(token: Token): void {
    this.#fallbackEnds = token === this.#accepted ? -Infinity : now() + FALLBACK_MS;
  }

  /** Forces a call of the provider, or joins one. Returns whether another attempt may fare better. */
  async onRefused(token: Token, isDenied: boolean): Promise<boolean> {
    const [{ hasTokenProvider }, answered] = [this.#settings, this.#answeredRefusals];
    if (hasTokenProvider && !isDenied && this.isLatest(token)) this.#refused = token;
    if (!this.isLatest(token) || token !== this.choose()) return true;
    this.#force(isDenied);
    await this.#renewal;
    if (this.#problem) return true;
    // A renewal that was already running has not heard of the refusal.
    if (hasTokenProvider) return !this.isLatest(token) || (!isDenied && answered === this.#answeredRefusals);
    return now() - this.#latest.since < NEW_TOKEN_GRACE_MS;
  }

  readFiles(): void {
    this.#readAt = now();
    const problem = readFilesAgain(this.#settings);
    if (!this.#options.tokenSource) this.#take(problem === undefined ? undefined : new ConfigError(problem));
  }

  #renewIfDue(): void {
    if (this.#latest.text === undefined || now() - this.#askedAt >= MAX_AGE_MS) this.#renew(0, false);
  }

  #force(isDenied: boolean): void {
    const delay = Math.max(this.#forcedAt + MAX_AGE_MS - now(), 0);
    // A missing permission is seldom the token's fault, so it waits for no turn.
    if (delay === 0 || !isDenied) this.#renew(delay, true);
  }

  #renew(delay: number, isForced: boolean): void {
    const source = this.#options.tokenSource;
    if (!source || this.#renewal) return;
    this.#askedAt = now() + delay;
    if (isForced) this.#forcedAt = this.#askedAt;
    const call = async () => {
      if (delay > 0) await sleep(delay);
      try {
        const refused = this.#refused === this.#latest ? this.#latest.text : undefined;
        this.#settings.token = checkToken(await source({ refused }, isForced));
        if (refused !== undefined) {
          this.#refused = undefined;
          this.#answeredRefusals++;
        }
        this.#take(undefined);
      } catch (cause) {
        this.#take(new ConfigError(`expected a token from tokenProvider, but ${textOf(cause)}`, { cause }));
      }
    };
    this.#renewal = call().finally(() => (this.#renewal = undefined));
  }

  /** Takes the token that a source has put into the settings. */
  #take(problem: Error | undefined): void {
    const [text, isFirst] = [this.#settings.token, this.#latest.text === undefined];
    if (problem && !this.#problem && !isFirst) this.#options.onWarning(`the last credentials stay in use: ${problem.message}`);
    this.#problem = problem;
    if (text !== this.#latest.text) this.#latest = { text, since: isFirst ? -Infinity : now() };
  }
}
