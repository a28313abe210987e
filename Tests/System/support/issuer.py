"""An OpenID Connect token issuer on the loopback interface. Uses the openssl command for keys and signatures."""
import base64
import http.server
import json
import pathlib
import ssl
import subprocess
import threading
import time
import urllib.parse


def base64url(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).rstrip(b"=").decode()


def openssl(*args, **options) -> bytes:
    return subprocess.run(["openssl", *map(str, args)], check=True, capture_output=True, **options).stdout


class Issuer:
    """Serves its public keys (JWKS) at `keys_address`, and issues tokens at `token_address` for valid client credentials."""

    def __init__(self, directory: pathlib.Path, clients=None, certificate=None):
        """`certificate` is a PEM file with the issuer's certificate and private key. If it is given, the issuer uses HTTPS."""
        self.directory = directory
        self.clients = clients or {"robot": "robot-secret"}
        self.keys = {}
        self.lifetime = 300
        # The paths requested so far, and whether requests should fail.
        self.requested = []
        self.is_down = False
        # Whether to URL-decode client IDs and secrets, which RFC 6749 requires but few issuers do.
        self.decodes = False
        self.add_key("first")
        issuer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.respond({"keys": list(issuer.keys.values())})

            def do_POST(self):
                form = urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
                given = base64.b64decode(self.headers["Authorization"].removeprefix("Basic ")).decode()
                name, _, secret = given.partition(":")
                if issuer.decodes:
                    name, secret = (urllib.parse.unquote_plus(text) for text in (name, secret))
                if issuer.clients.get(name) != secret or form["grant_type"] != ["client_credentials"]:
                    return self.respond({"error": "invalid_client"}, 401)
                token = issuer.token(name, scope=form.get("scope", ["none"])[0])
                return self.respond({"access_token": token, "token_type": "Bearer", "expires_in": issuer.lifetime})

            def respond(self, value, status=200):
                issuer.requested.append(self.path)
                content = json.dumps(value).encode()
                self.send_response(503 if issuer.is_down else status)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

            def log_message(self, *args):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if certificate:
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
            context.load_cert_chain(certificate)
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.address = f"http{'s' if certificate else ''}://127.0.0.1:{self.server.server_address[1]}"
        self.keys_address = self.address + "/keys"
        self.token_address = self.address + "/token"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()

    def add_key(self, name, is_published=True):
        file = self.directory / f"{name}.pem"
        openssl("genrsa", "-out", file, 2048)
        modulus = openssl("rsa", "-in", file, "-noout", "-modulus").decode().strip().split("=")[1]
        if is_published:
            self.keys[name] = {
                "kty": "RSA", "kid": name, "alg": "RS256", "use": "sig", "n": base64url(bytes.fromhex(modulus)), "e": "AQAB"}

    def token(self, user, key="first", algorithm="RS256", **claims) -> str:
        """Returns a JWT for `user`. Claims set to None are omitted."""
        now = int(time.time())
        all_claims = {"sub": user, "iss": self.address, "aud": "martlet", "iat": now, "exp": now + self.lifetime} | claims
        parts = [{"alg": algorithm, "kid": key}, {name: value for name, value in all_claims.items() if value is not None}]
        text = ".".join(base64url(json.dumps(part).encode()) for part in parts)
        if algorithm == "none":
            return text + "."
        file = self.directory / f"{key}.pem"
        if algorithm == "HS256":
            # Algorithm confusion: use the public key as the HMAC secret, which a careless server would accept.
            secret = openssl("rsa", "-in", file, "-pubout").hex()
            signature = openssl("dgst", "-sha256", "-mac", "HMAC", "-macopt", f"hexkey:{secret}", "-binary", input=text.encode())
        else:
            signature = openssl("dgst", "-sha256", "-sign", file, input=text.encode())
        return text + "." + base64url(signature)
