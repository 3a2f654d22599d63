// Runs npm's oidc-provider with the files that oidc.py has written to the working directory.
import { createHmac, createPrivateKey, createPublicKey, createHash, randomUUID, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";

const read = (/** @type {string} */ name) => readFileSync(name, "utf8");
const { tools, issuer, client, people } = JSON.parse(read("settings.json"));
const { default: Provider } = await import(createRequire(`${tools}/oidc/package.json`).resolve("oidc-provider"));
const key = createPrivateKey(read("signing.key"));
const publicKey = createPublicKey(key).export({ type: "spki", format: "pem" });
const kid = createHash("sha256").update(publicKey).digest("hex");

/** @param {{alg?: string}} changes The claims, and the algorithm of the header. */
function mint({ alg = "RS256", ...claims }) {
  const parts = [{ alg, kid, typ: "JWT" }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"));
  const signed = Buffer.from(parts.join("."));
  const signature = alg === "HS256" ? createHmac("sha256", publicKey).update(signed).digest() : sign("sha256", signed, key);
  return `${signed}.${alg === "none" ? "" : signature.toString("base64url")}`;
}

const provider = new Provider(issuer, {
  clients: [{ ...client, grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"] }],
  jwks: { keys: [{ ...key.export({ format: "jwk" }), kid }] },
  cookies: { keys: [randomUUID()] },
  claims: { email: ["email", "email_verified"], profile: ["groups"] },
  conformIdTokenClaims: false,
  features: { deviceFlow: { enabled: true } },
  pkce: { required: () => true },
  fetch: () => Promise.reject(new Error("the test provider makes no requests")),
  findAccount: (/** @type {unknown} */ _, /** @type {string} */ sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@example.org`, email_verified: true, groups: people[sub] ?? [] }),
  }),
});

/**
 * @param {{path: string, req: import("node:http").IncomingMessage, body?: string | {id_token?: string}}} context
 * @param {() => Promise<void>} next
 */
async function intercept(context, next) {
  if (context.path === "/pipeline-token") {
    context.body = mint(/** @type {object} */ (await json(context.req)));
    return;
  }
  await next();
  const [body, changes] = [context.body, JSON.parse(read("changes.json"))];
  if (typeof body === "string") {
    // The built-in pages load a font from the internet.
    context.body = body.replace(/@import url\(.*?\);/g, "");
  } else if (body?.id_token && changes) {
    const claims = JSON.parse(Buffer.from(body.id_token.split(".")[1], "base64url").toString());
    body.id_token = mint({ ...claims, ...changes });
  }
}

provider.use(intercept);
const { hostname, port } = new URL(issuer);
createServer({ key: read("tls.key"), cert: read("tls.pem") }, provider.callback()).listen(Number(port), hostname);
