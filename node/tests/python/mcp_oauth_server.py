"""An MCP server with its own sign-in, both from the official package. Its tool `whoami` names the token's account.

    python mcp_oauth_server.py HOST:PORT NAME

Access tokens last a few seconds. Refresh tokens rotate, and one that is sent twice ends its whole grant. `/report`
lists what the server has seen.
"""

import secrets
import sys
import time
from typing import Any

import uvicorn
from mcp.server.auth.middleware.auth_context import get_access_token
from mcp.server.auth.provider import (
    AccessToken,
    AuthorizationCode,
    AuthorizationParams,
    RefreshToken,
    construct_redirect_uri,
)
from mcp.server.auth.settings import AuthSettings, ClientRegistrationOptions, RevocationOptions
from mcp.server.mcpserver import MCPServer
from mcp.shared.auth import OAuthClientInformationFull as Client
from mcp.shared.auth import OAuthToken
from starlette.requests import Request
from starlette.responses import HTMLResponse, JSONResponse, RedirectResponse, Response

ADDRESS, NAME = sys.argv[1:]
URL = f"http://{ADDRESS}"
LIFETIME_S = 4
FORM = "<form method=post><input name=account><button>Allow</button></form>"


class Provider:
    """The storage behind the package's authorization server."""

    def __init__(self) -> None:
        self.clients: dict[str, Client] = {}
        self.requests: dict[str, tuple[str, AuthorizationParams]] = {}
        self.codes: dict[str, AuthorizationCode] = {}
        self.access: dict[str, AccessToken] = {}
        self.refresh: dict[str, RefreshToken] = {}
        # The account of each refresh token that was spent.
        self.spent: dict[str, str | None] = {}
        self.reused: list[str | None] = []
        self.revoked: list[str | None] = []

    async def get_client(self, client_id: str) -> Client | None:
        return self.clients.get(client_id)

    async def register_client(self, client_info: Client) -> None:
        self.clients[client_info.client_id] = client_info

    async def authorize(self, client: Client, params: AuthorizationParams) -> str:
        request = secrets.token_hex()
        self.requests[request] = (client.client_id, params)
        return f"{URL}/consent?request={request}"

    def consent(self, request: str, account: str) -> str:
        client_id, params = self.requests.pop(request)
        code = secrets.token_hex()
        fields = params.model_dump(exclude={"state"})
        self.codes[code] = AuthorizationCode(
            code=code, client_id=client_id, subject=account, expires_at=time.time() + 600, **fields
        )
        return construct_redirect_uri(str(params.redirect_uri), code=code, state=params.state)

    async def load_authorization_code(self, client: Client, authorization_code: str) -> AuthorizationCode | None:
        return self.codes.pop(authorization_code, None)

    async def exchange_authorization_code(self, client: Client, authorization_code: AuthorizationCode) -> OAuthToken:
        return self.issue(authorization_code)

    async def load_refresh_token(self, client: Client, refresh_token: str) -> RefreshToken | None:
        if refresh_token in self.spent:
            self.reused.append(self.spent[refresh_token])
            self.end(self.spent[refresh_token])
        return self.refresh.get(refresh_token)

    async def exchange_refresh_token(
        self, client: Client, refresh_token: RefreshToken, scopes: list[str]
    ) -> OAuthToken:
        self.spent[refresh_token.token] = refresh_token.subject
        del self.refresh[refresh_token.token]
        return self.issue(refresh_token)

    async def load_access_token(self, token: str) -> AccessToken | None:
        return self.access.get(token)

    async def revoke_token(self, token: AccessToken | RefreshToken) -> None:
        self.revoked.append(token.subject)
        self.end(token.subject)

    def issue(self, grant: AuthorizationCode | RefreshToken) -> OAuthToken:
        fields: dict[str, Any] = grant.model_dump(include={"client_id", "scopes", "resource", "subject"})
        access, refresh = (f"PLANTED-{secrets.token_hex()}" for _ in range(2))
        self.access[access] = AccessToken(token=access, expires_at=int(time.time()) + LIFETIME_S, **fields)
        self.refresh[refresh] = RefreshToken(token=refresh, **fields)
        return OAuthToken(access_token=access, refresh_token=refresh, expires_in=LIFETIME_S)

    def end(self, account: str | None) -> None:
        self.access = {key: token for key, token in self.access.items() if token.subject != account}
        self.refresh = {key: token for key, token in self.refresh.items() if token.subject != account}


provider = Provider()
settings = AuthSettings(
    issuer_url=URL,
    resource_server_url=f"{URL}/mcp",
    validate_token_resource=True,
    required_scopes=["data"],
    client_registration_options=ClientRegistrationOptions(enabled=True, valid_scopes=["data"]),
    revocation_options=RevocationOptions(enabled=True),
)
server = MCPServer(NAME, auth_server_provider=provider, auth=settings, log_level="WARNING")


@server.tool()
def whoami() -> str:
    """Names the account that is signed in."""
    return f"{get_access_token().subject} at {NAME}"


@server.custom_route("/consent", methods=["GET", "POST"])
async def consent(request: Request) -> Response:
    if request.method == "GET":
        return HTMLResponse(FORM)
    account = (await request.form())["account"]
    return RedirectResponse(provider.consent(request.query_params["request"], account), 303)


@server.custom_route("/report", methods=["GET"])
async def report(_request: Request) -> Response:
    seen = {"refreshed": list(provider.spent.values()), "reused": provider.reused, "revoked": provider.revoked}
    return JSONResponse({"clients": len(provider.clients), **seen})


if __name__ == "__main__":
    host, port = ADDRESS.split(":")
    uvicorn.run(server.streamable_http_app(), host=host, port=int(port), log_level="warning")
