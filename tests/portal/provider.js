// The OpenID provider of the tests: `oidc-provider` with a login page. It runs in the directory with its settings and keys.
//
// Any name is an account, and any code is a second factor. If the file `next-token` or `next-userinfo` exists, its content
// replaces the next ID token or user info.

const fs = require("node:fs");
const https = require("node:https");
const { text } = require("node:stream/consumers");
const { Provider } = require("oidc-provider");

const settings = JSON.parse(fs.readFileSync("provider.json"));
const page = (body) => `<!doctype html><html lang="en"><title>Provider</title>${body}`;
const LOGIN = `<form method="post"><label>Account <input id="account" name="account"></label>
  <label>Code <input id="code" name="code"></label><button>Log in</button></form>`;

function take(file) {
  if (!fs.existsSync(file)) return undefined;
  const content = fs.readFileSync(file, "utf8");
  fs.unlinkSync(file);
  return content;
}

async function logIn(provider, context) {
  const form = new URLSearchParams(await text(context.req));
  const { params } = await provider.interactionDetails(context.req, context.res);
  const login = { accountId: form.get("account"), acr: form.get("code") ? settings.acr : "password" };
  const grant = new provider.Grant({ accountId: login.accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const consent = { grantId: await grant.save() };
  context.status = 303;
  context.redirect(await provider.interactionResult(context.req, context.res, { login, consent }));
}

const logoutSource = (context, form) => {
  context.body = page(`${form}<button form="op.logoutForm" name="logout" value="yes">Log out</button>`);
};
const provider = new Provider(settings.issuer, {
  clients: [settings.client],
  jwks: { keys: settings.keys },
  acrValues: ["password", settings.acr],
  claims: { email: ["email"] },
  cookies: { keys: ["only for tests"] },
  pkce: { required: () => settings.pkce },
  features: {
    claimsParameter: { enabled: true },
    devInteractions: { enabled: false },
    jwtUserinfo: { enabled: true },
    rpInitiatedLogout: { logoutSource },
  },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.org` }) }),
  renderError: (context, error) => (context.body = error),
});
provider.use(async (context, next) => {
  if (context.path.startsWith("/interaction/")) {
    return context.method === "POST" ? logIn(provider, context) : (context.body = page(LOGIN));
  }
  await next();
  if (context.path === "/token" && context.status === 200) context.body.id_token = take("next-token") ?? context.body.id_token;
  if (context.path === "/me") context.body = take("next-userinfo") ?? context.body;
});
const { hostname, port } = new URL(settings.issuer);
const files = { key: fs.readFileSync("web.key"), cert: fs.readFileSync("web.crt") };
https.createServer(files, provider.callback()).listen(port, hostname);
