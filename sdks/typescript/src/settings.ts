import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { createSecureContext } from "node:tls";

import type { Codec } from "./body.js";
import { ConfigError, textOf } from "./errors.js";
import type { Hook } from "./hook.js";
import { notEmpty } from "./id.js";
import { inRange } from "./time.js";

/** Where the client reports what it cannot throw, such as a lost lease. `console` and most loggers fit. */
export interface Logger {
  /** Logs one warning. */
  warn(message: string): void;
}

/**
 * The settings of a client. What is absent comes from the environment. An empty text or `null` is refused, as is an empty variable.
 * For a token or a file, `"none"` means that there is none.
 */
export interface ClientOptions {
  /** `HOST:PORT` or a URL, for any nodes of the cluster. Default: `TICKETRAIL_ADDR`, or `127.0.0.1:50000`. */
  addresses?: string | readonly string[] | undefined;
  /**
   * Whether calls go to the leader that a node names, once its address has shown the same cluster id. If not, they go only to
   * `addresses`, and nodes forward them. Default: `TICKETRAIL_FOLLOW_HINTS`, or `true`.
   */
  followHints?: boolean | undefined;
  /** Default: `TICKETRAIL_NAMESPACE`, or `default`. */
  namespace?: string | undefined;
  /** Default: `TICKETRAIL_TOKEN`. */
  token?: string | undefined;
  /** A file with the token; it is read again while the client runs. Default: `TICKETRAIL_TOKEN_FILE`. */
  tokenFile?: string | undefined;
  /**
   * Returns the token, in place of the other two. It is called at most once a second, and when the server has refused it, so it
   * should cache. It must not block the event loop. The last token serves while it hangs or fails. It is told when its token was
   * refused. If it returns that token again, the refusal stands at once.
   */
  tokenProvider?: ((request: TokenRequest) => string | Promise<string>) | undefined;
  /** Replaces JSON for all bodies, inputs and outputs but bytes. */
  codec?: Codec | undefined;
  /** Run around its sends, and around the handlers of its workers and participants. The first one is the outermost. */
  hooks?: readonly Hook[] | undefined;
  /** A PEM file with the CAs to trust. Default: `TICKETRAIL_TLS_CA`, or the CAs that Node.js trusts. */
  caFile?: string | undefined;
  /** A PEM file with the client's certificate. Default: `TICKETRAIL_TLS_CERT`. */
  certFile?: string | undefined;
  /** A PEM file with the key of that certificate. Default: `TICKETRAIL_TLS_KEY`. */
  keyFile?: string | undefined;
  /** The deadline of each call, over all its attempts. Default 30 s, at most 5 minutes. */
  timeoutMs?: number | undefined;
  /** Default: `console`. */
  logger?: Logger | undefined;
  /** The environment. Default: `process.env`; `{}` ignores it. */
  env?: Readonly<Record<string, string | undefined>> | undefined;
}

/** What a client tells its `tokenProvider`. */
export interface TokenRequest {
  /** The token that a server has refused as `UNAUTHENTICATED`. A cache should replace it, even if it has not expired. */
  readonly refused?: string | undefined;
}

/** The options that every call has. */
export interface CallOptions {
  /** Cancels the call. It then rejects with the signal's reason, or with an `UnknownError` if a write was already sent. */
  signal?: AbortSignal | undefined;
  /** The deadline of this call, instead of the client's. */
  timeoutMs?: number | undefined;
}

/** @internal Checked settings, as plain data that can be passed to a thread. */
export interface Settings {
  origins: string[];
  followHints: boolean;
  namespace: string;
  token: string | undefined;
  /** Present if TLS is on. */
  tls: { ca?: string; cert?: string; key?: string } | undefined;
  timeoutMs: number;
  /** Where `token` and `tls` come from. */
  files: Record<"token" | "ca" | "cert" | "key", string | undefined>;
  hasTokenProvider: boolean;
}

/** @internal The server remembers a request id for no longer. */
export const TIMEOUT_MAX_MS = 300_000;

/** @internal */
export function resolveSettings(options: ClientOptions): Settings {
  const env = options.env ?? process.env;
  const variable = (name: string) => notEmpty(`TICKETRAIL_${name}`, env[`TICKETRAIL_${name}`]);
  const optional = (given: string | undefined, name: string) => {
    const value = given ?? variable(name);
    return value === "none" ? undefined : value;
  };
  for (const [name, value] of Object.entries(options)) notEmpty(name, value as string);
  const given = options.addresses ?? variable("ADDR") ?? "127.0.0.1:50000";
  const addresses = (typeof given === "string" ? given.split(",") : given).map((address) => address.trim()).filter(Boolean);
  if (addresses.length === 0) throw new ConfigError("expected at least one address of a server, but got none");

  const hasTokenProvider = options.tokenProvider !== undefined;
  // Any of the three options replaces both variables.
  const otherwise = (options.tokenProvider ?? options.token ?? options.tokenFile) === undefined ? undefined : "none";
  const fixedToken = optional(options.token ?? otherwise, "TOKEN");
  const tokenFile = optional(options.tokenFile ?? otherwise, "TOKEN_FILE");
  const files = {
    token: hasTokenProvider || fixedToken !== undefined ? undefined : tokenFile,
    ca: optional(options.caFile, "TLS_CA"),
    cert: optional(options.certFile, "TLS_CERT"),
    key: optional(options.keyFile, "TLS_KEY"),
  };
  const ca = readText("a CA file", files.ca);
  const cert = readText("a certificate file", files.cert);
  const key = readText("a key file", files.key);
  const isEncrypted = (ca ?? cert ?? key) !== undefined || addresses.some((address) => /^https:/i.test(address));
  const token = hasTokenProvider ? undefined : (fixedToken ?? readText("a token file", files.token));
  return {
    origins: [...new Set(addresses.map((address) => originOf(address, isEncrypted)))],
    followHints: checkFollowHints(options.followHints, variable("FOLLOW_HINTS")),
    namespace: options.namespace ?? variable("NAMESPACE") ?? "default",
    token: token === undefined ? undefined : checkToken(token),
    tls: isEncrypted ? checkTls(ca, cert, key) : undefined,
    timeoutMs: inRange("timeoutMs", options.timeoutMs, 1, TIMEOUT_MAX_MS) ?? 30_000,
    files,
    hasTokenProvider,
  };
}

/**
 * @internal Renews `token` and `tls`. Each stays as it is while its files are missing or half written. Returns why the token
 * cannot be read.
 */
export function readFilesAgain(settings: Settings): string | undefined {
  const { files, tls } = settings;
  // A pipe would block, or be empty, the second time.
  const read = (path: string | undefined) =>
    path !== undefined && statSync(path).isFile() ? readText("a file", path) : undefined;
  let tokenProblem: string | undefined;
  try {
    const token = read(files.token);
    if (token !== undefined) settings.token = checkToken(token);
  } catch (error) {
    tokenProblem = textOf(error);
  }
  try {
    const [ca, cert, key] = [read(files.ca) ?? tls?.ca, read(files.cert) ?? tls?.cert, read(files.key) ?? tls?.key];
    if (tls && (ca !== tls.ca || cert !== tls.cert || key !== tls.key)) settings.tls = checkTls(ca, cert, key);
  } catch {
    // The next read may succeed.
  }
  return tokenProblem;
}

/** @internal An address as `scheme://host:port`. */
export function originOf(address: string, isEncrypted: boolean): string {
  const port = /[^\]]*$/.exec(address)?.[0].includes(":") ? "" : ":50000";
  const text = address.includes("://") ? address : `${isEncrypted ? "https" : "http"}://${address}${port}`;
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.href !== `${url.origin}/`) {
    // What stands before an @ may be a password.
    const shown = JSON.stringify(address.replace(/[^/]*@/, "…@"));
    throw new ConfigError(`expected an address such as 127.0.0.1:50000 or https://rail.example:50000, but got ${shown}`);
  }
  if (isEncrypted && url.protocol === "http:") {
    throw new ConfigError(`expected an address with https:// when TLS is on, but got ${url.origin}, which is unencrypted`);
  }
  return url.origin;
}

function readText(what: string, path: string | undefined): string | undefined {
  if (path === undefined) return undefined;
  try {
    // The decoder drops a byte order mark.
    return new TextDecoder().decode(readFileSync(path));
  } catch (cause) {
    throw new ConfigError(`expected ${what} at ${path}, but ${textOf(cause)}`, { cause });
  }
}

function checkFollowHints(option: unknown, variable = "true"): boolean {
  if (typeof option === "boolean") return option;
  // From JavaScript, the string "false" would count as true.
  if (option !== undefined) throw new ConfigError(`expected a boolean as followHints, but its type is ${typeof option}`);
  if (/^(true|1)$/i.test(variable)) return true;
  if (/^(false|0)$/i.test(variable)) return false;
  throw new ConfigError(`expected true, false, 1 or 0 in TICKETRAIL_FOLLOW_HINTS, but got ${JSON.stringify(variable)}`);
}

/** @internal */
export function checkToken(given: string): string {
  const token = given.trim();
  if (/^[ -~]+$/.test(token)) return token;
  const found = token === "" ? "it is empty" : "it has a line end or other characters";
  throw new ConfigError(`expected a token of one line of printable ASCII, but ${found}`);
}

function checkTls(ca: string | undefined, cert: string | undefined, key: string | undefined): Settings["tls"] {
  if ((cert === undefined) !== (key === undefined)) {
    throw new ConfigError("expected a client certificate together with its key, but got only one of them");
  }
  try {
    // Node.js ignores a CA file that has no certificate.
    if (ca !== undefined) new X509Certificate(ca);
    createSecureContext({ cert, key });
  } catch (cause) {
    throw new ConfigError(`expected certificates and a key in PEM, but ${textOf(cause)}`, { cause });
  }
  return { ca, cert, key };
}
