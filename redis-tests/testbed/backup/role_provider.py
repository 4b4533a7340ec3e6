"""STS and the agent of EKS Pod Identity on loopback. The bucket accepts the credentials that they issue."""

import contextlib
import datetime
import http.server
import json
import pathlib
import ssl
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Iterator

from testbed.backup.s3_stand_in import Bucket, Login, s3_stand_in

ROLE = "arn:aws:iam::123456789012:role/night+day"
HIDDEN = "hidden"  # a part of every secret


class RoleProvider(http.server.ThreadingHTTPServer):
    def __init__(self, bucket: Bucket, folder: pathlib.Path, tls: ssl.SSLContext | None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.bucket, self.token_file = bucket, folder / "token"
        self.lifetime_s = 3600.0
        self.fault: tuple[int, str] | None = None  # replaces every reply
        self.requests: list[dict[str, str]] = []  # the form, or the header Authorization
        self.rotate(HIDDEN + "+1&=")
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.endpoints = {"AWS_ENDPOINT_URL_S3": bucket.variables["AWS_ENDPOINT_URL"], "AWS_ENDPOINT_URL_STS": url,
                          "AWS_CONTAINER_CREDENTIALS_FULL_URI": url + "/v1/credentials"}
        self.pod = {**self.endpoints, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(self.token_file)}
        self.web = {**self.endpoints, "AWS_WEB_IDENTITY_TOKEN_FILE": str(self.token_file), "AWS_ROLE_ARN": ROLE}

    def rotate(self, token: str) -> None:
        self.token = token
        staged = self.token_file.with_suffix(".new")
        staged.write_text(token + "\n")
        staged.replace(self.token_file)

    def issue(self, token_name: str) -> dict[str, str]:
        key = f"role-{len(self.bucket.logins)}"
        login = self.bucket.logins[key] = Login(f"{HIDDEN}/{key}", f"{HIDDEN}+{key}==", time.time() + self.lifetime_s)
        end = datetime.datetime.fromtimestamp(login.expires_s, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        return {"AccessKeyId": key, "SecretAccessKey": login.secret, token_name: str(login.token), "Expiration": end}


class Handler(http.server.BaseHTTPRequestHandler):
    server: RoleProvider

    def log_message(self, *_: object) -> None:
        pass

    def answer(self, request: dict[str, str], token: str, credentials: str) -> None:
        refusal = f"<ErrorResponse><Error><Code>AccessDenied</Code><Message>{token}</Message></Error></ErrorResponse>"
        status, body = self.server.fault or ((200, credentials) if token == self.server.token else (403, refusal))
        self.server.requests.append(request)
        with contextlib.suppress(OSError):
            self.send_response(status)
            self.send_header("Location", "/elsewhere")
            self.end_headers()
            self.wfile.write(body.encode())

    def do_GET(self) -> None:
        token = self.headers["Authorization"]
        self.answer({"Authorization": token}, token, json.dumps(self.server.issue("Token")))

    def do_POST(self) -> None:
        assert self.headers["Content-Type"] == "application/x-www-form-urlencoded"
        assert "Authorization" not in self.headers
        form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        text = "".join(f"<{name}>{value}</{name}>" for name, value in self.server.issue("SessionToken").items())
        for name in ("Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"):
            text = f"<{name}>\n{text}\n</{name}>"
        self.answer(form, form["WebIdentityToken"], text)


@contextlib.contextmanager
def role_provider(tls: ssl.SSLContext | None = None) -> Iterator[RoleProvider]:
    with s3_stand_in() as bucket, tempfile.TemporaryDirectory() as folder:
        with RoleProvider(bucket, pathlib.Path(folder), tls) as provider:
            threading.Thread(target=provider.serve_forever, args=(0.02,)).start()
            try:
                yield provider
            finally:
                provider.shutdown()
