// An OpenID Connect provider on loopback. Arguments: its port, and the console's redirect URI.
// It asks for no password, and only alice is in the group /platform.
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";

const [port, redirect] = process.argv.slice(-2);
const provider = new Provider(`http://localhost:${port}`, {
  clients: [{ client_id: "cqs", client_secret: "a secret: 100 %", redirect_uris: [redirect] }],
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  pkce: { required: () => true },
  features: { devInteractions: { enabled: false } },
  findAccount: (_, name) => ({
    accountId: name,
    claims: () => ({ sub: name, preferred_username: name, groups: name === "alice" ? ["/platform"] : [] }),
  }),
});
const answer = provider.callback();

// The package's own login page would load a font from another host.
async function interact(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  if (request.method === "GET") {
    response.setHeader("Content-Type", "text/html");
    return response.end('<form method="post"><label>Name <input name="name"></label><button>Continue</button></form>');
  }
  const accountId = new URLSearchParams(await text(request)).get("name");
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

createServer((request, response) => (request.url.startsWith("/interaction/") ? interact : answer)(request, response))
  .listen(port, "127.0.0.1");
