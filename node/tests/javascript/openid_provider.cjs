// An OpenID provider for the gateway at the URL in the first argument. It accepts any password.
const http = require("node:http");
const { pathToFileURL } = require("node:url");

const GROUPS = { lena: ["lead-search", "team-ads"], mia: ["team-search"], root: ["platform"], sam: ["support"] };

const server = http.createServer().listen(0, "127.0.0.1", async () => {
  const { default: Provider } = await import(pathToFileURL(require.resolve("oidc-provider")));
  // Another host name than the gateway's, so that the browser treats the redirects as cross-site.
  const issuer = `http://localhost:${server.address().port}`;
  const provider = new Provider(issuer, {
    clients: [{
      client_id: "tollgate",
      client_secret: "a secret with spaces & signs",
      redirect_uris: [`${process.argv[2]}/auth/callback`],
      grant_types: ["authorization_code", "refresh_token"],
    }],
    claims: { email: ["email", "email_verified"], profile: ["name"], groups: ["groups"] },
    rotateRefreshToken: true,
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: GROUPS[sub] ?? [] }),
    }),
  });
  server.on("request", provider.callback());
  console.log(`listening on ${issuer}`);
});
