// An OpenID provider on loopback: the certified oidc-provider, with plain pages that load nothing from elsewhere.
// Its first line of output is its URL. Below /test/, a test mints tokens, rotates the keys, dismisses a person, names the client in
// later ID tokens, and takes the provider down and up.
import { constants, createHmac, generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { text } from "node:stream/consumers";

const [packages, redirectUri, tokenSeconds] = process.argv.slice(2);
const { resolve } = createRequire(`${packages}/`);
const { default: Provider } = await import(resolve("oidc-provider"));
const { createMemoryAdapter } = await import(resolve("oidc-provider/lib/adapters/memory_adapter.js"));
// One store for all providers, so that sessions outlast a rotation of the keys.
const adapter = createMemoryAdapter();

const GROUPS = { ann: ["staff", "on-call"], bob: ["sales"], kim: ["kitchen"], pat: ["post"] };
// Enough to need more than one cookie.
const MORE_GROUPS = Array.from({ length: 120 }, (_, number) => `a-department-with-a-long-name-${number}`);
const KINDS = { RS256: ["rsa", { modulusLength: 2048 }], ES256: ["ec", { namedCurve: "P-256" }], EdDSA: ["ed25519"] };

const page = (body) => `<!doctype html><title>Provider</title><link rel="icon" href="data:,">${body}`;
const submit = (id) => `<button form="${id}">Confirm</button>`;
const newKeys = () => Object.entries(KINDS).map(([alg, kind]) => ({ alg, kid: randomUUID(), ...generateKeyPairSync(...kind) }));

function newProvider() {
  const shared = { grant_types: ["authorization_code", "refresh_token"], redirect_uris: [redirectUri] };
  const provider = new Provider(url, {
    adapter,
    jwks: { keys: keys.map(({ kid, privateKey }) => ({ ...privateKey.export({ format: "jwk" }), kid })) },
    clients: [
      { ...shared, client_id: "ticketrail-console", client_secret: "a secret: with+signs" },
      {
        client_id: "ticketrail-cli",
        token_endpoint_auth_method: "none",
        grant_types: ["urn:ietf:params:oauth:grant-type:device_code", "refresh_token"],
        response_types: [],
      },
    ],
    claims: { openid: ["sub", "azp"], email: ["email", "email_verified"], groups: ["groups"] },
    conformIdTokenClaims: false,
    cookies: { keys: ["only-for-tests"] },
    findAccount: (_, sub) => GROUPS[sub] && ({
      accountId: sub,
      claims: () => ({ sub, azp, email: `${sub}@shop.example`, email_verified: true, groups: [...GROUPS[sub], ...MORE_GROUPS] }),
    }),
    // A refresh token that is used twice ends its session.
    rotateRefreshToken: true,
    pkce: { required: () => true },
    ttl: { IdToken: Number(tokenSeconds) },
    renderError: (context, out) => void (context.body = page(JSON.stringify(out))),
    features: {
      devInteractions: { enabled: false },
      revocation: { enabled: true },
      deviceFlow: {
        enabled: true,
        userCodeInputSource: (context, form) => void (context.body = page(form + submit("op.deviceInputForm"))),
        userCodeConfirmSource: (context, form) => void (context.body = page(form + submit("op.deviceConfirmForm"))),
        successSource: (context) => void (context.body = page("Signed in")),
      },
    },
  });
  return { provider, serve: provider.callback() };
}

async function interact(request, response) {
  const { params } = await current.provider.interactionDetails(request, response);
  if (request.method === "GET") {
    return response.setHeader("content-type", "text/html").end(page('<form method="post"><input name="login"></form>'));
  }
  const accountId = new URLSearchParams(await text(request)).get("login");
  const grant = new current.provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  await current.provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

function mint({ header, claims }) {
  const { alg } = header;
  const { kid, privateKey, publicKey } = keys.find((key) => key.alg === alg) ?? keys[0];
  const now = Math.floor(Date.now() / 1000);
  const { seconds = 3600, ...rest } = claims;
  const parts = [{ kid, ...header }, { iss: url, iat: now, exp: now + seconds, ...rest }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  const padding = alg === "PS256" ? constants.RSA_PKCS1_PSS_PADDING : undefined;
  const options = { key: privateKey, dsaEncoding: "ieee-p1363", padding, saltLength: constants.RSA_PSS_SALTLEN_DIGEST };
  const signatures = {
    none: () => Buffer.alloc(0),
    // With the public key as the secret, which anybody could do.
    HS256: () => createHmac("sha256", publicKey.export({ type: "spki", format: "pem" })).update(signed).digest(),
  };
  const signature = signatures[alg]?.() ?? sign(alg === "EdDSA" ? null : "sha256", Buffer.from(signed), options);
  return `${signed}.${signature.toString("base64url")}`;
}

const controls = {
  "/test/mint": (body) => mint(JSON.parse(body)),
  "/test/rotate": () => {
    keys = newKeys();
    current = newProvider();
  },
  "/test/dismiss": (body) => void delete GROUPS[JSON.parse(body)],
  "/test/few-groups": () => void (MORE_GROUPS.length = 0),
  "/test/azp": (body) => void (azp = JSON.parse(body)),
  "/test/requests": (body) => String(paths.filter((path) => path === JSON.parse(body)).length),
  "/test/fail": (body) => void (failingPath = JSON.parse(body)),
  // Requests for tokens wait from the first of these to the second.
  "/test/hold": () => void (held = new Promise((resolve) => (release = resolve))),
  "/test/release": () => release(),
  "/test/down": () => void (isDown = true),
  "/test/up": () => void (isDown = false),
};

const server = createServer(async (request, response) => {
  if (request.url in controls) return response.end(controls[request.url](await text(request)));
  paths.push(request.url);
  if (request.url === "/token") await held;
  if (isDown || request.url === failingPath) return response.writeHead(isDown ? 503 : 500).end();
  // As Kubernetes does.
  if (request.url === "/jwks" && !request.headers.accept.includes("application/jwk-set+json")) return response.writeHead(406).end();
  if (request.url.startsWith("/interaction/")) return interact(request, response);
  current.serve(request, response);
});
await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
// For a browser this is another site than the console's 127.0.0.1, as a real provider is.
const url = `http://localhost:${server.address().port}`;
let keys = newKeys();
let current = newProvider();
let isDown = false;
let azp, failingPath, held, release;
const paths = [];
process.stdout.write(`${url}\n`);
// Its notices about defaults would go to a pipe that nobody reads.
console.info = () => {};
// It ends with its test.
process.stdin.on("end", () => process.exit()).resume();
