// An OpenID provider on `oidc-provider`, with a new signing key at each start. Its sign-in page accepts any user.
//
//   node provider.mjs PACKAGE_DIRECTORY ISSUER ALGORITHM CLIENT_AUTHENTICATION CLIENT_SECRET REDIRECT_URI
import { generateKeyPairSync } from "node:crypto";
import { createServer } from "node:http";

const [directory, issuer, algorithm, authentication, secret, redirect] = process.argv.slice(2);
const { default: Provider } = await import(`${directory}/lib/index.js`);

const curves = { ES256: ["ec", { namedCurve: "P-256" }], ES384: ["ec", { namedCurve: "P-384" }], EdDSA: ["ed25519"] };
const { privateKey } = generateKeyPairSync(...(curves[algorithm] ?? ["rsa", { modulusLength: 2048 }]));
const users = new Map();

const provider = new Provider(issuer, {
  clients: [{
    client_id: "tandem",
    client_secret: secret,
    redirect_uris: [redirect],
    id_token_signed_response_alg: algorithm,
    token_endpoint_auth_method: authentication,
  }],
  clientAuthMethods: [authentication],
  jwks: { keys: [privateKey.export({ format: "jwk" })] },
  enabledJWA: { idTokenSigningAlgValues: [algorithm] },
  pkce: { required: () => true },
  claims: { email: ["email", "email_verified"], profile: ["groups"] },
  // With RS256 these claims are only in the UserInfo response, and otherwise also in the ID token.
  conformIdTokenClaims: algorithm === "RS256",
  features: { devInteractions: { enabled: false } },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email_verified: true, ...users.get(sub) }) }),
});

async function interact(request, response) {
  const { user, email, groups } = Object.fromEntries(new URL(request.url, issuer).searchParams);
  if (user === undefined) {
    const fields = ["user", "email", "groups"].map((name) => `<label>${name} <input name="${name}"></label>`);
    return response.setHeader("Content-Type", "text/html").end(`<form>${fields.join("")}<button>Continue</button></form>`);
  }
  if (!user) return provider.interactionFinished(request, response, { error: "access_denied" });
  users.set(user, { email, groups: groups.split(",") });
  const grant = new provider.Grant({ accountId: user, clientId: "tandem" });
  grant.addOIDCScope("openid email profile");
  return provider.interactionFinished(request, response, { login: { accountId: user }, consent: { grantId: await grant.save() } });
}

const [serve, { hostname, port }] = [provider.callback(), new URL(issuer)];
createServer((request, response) => (request.url.startsWith("/interaction/") ? interact : serve)(request, response)).listen(port, hostname);
