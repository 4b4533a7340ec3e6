"""An S3 service on loopback that injects faults. It enforces the documented rules of several services at once:

Amazon S3        SigV4; checksums must match; parts of 5 MiB or more, numbered 1 to 10,000; a completed upload is gone
Object Lock      every PUT has a Content-MD5
Cloudflare R2    all parts but the last have one size, and the last is no larger
"""

import base64
import contextlib
import hashlib
import hmac
import http.server
import re
import threading
import time
import urllib.parse
import uuid
from collections.abc import Callable, Iterator
from typing import NamedTuple
from xml.etree import ElementTree
from xml.sax.saxutils import escape

KEY, SECRET = "test-key", "test/secret+1"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
# Faults other than a status: the request takes effect, and then the connection closes before or within the reply.
LOST_REPLY, CUT_REPLY = -1, -2
KEYS_PER_PAGE = 3
Query = dict[str, str]


class Login(NamedTuple):
    secret: str
    token: str | None = None  # None: any
    expires_s: float = float("inf")


class Refusal(Exception):
    def __init__(self, status: int, code: str) -> None:
        self.status, self.body = status, f"<Error><Code>{code}</Code></Error>".encode()


def require(condition: object, status: int, code: str) -> None:
    if not condition:
        raise Refusal(status, code)


def etag(content: bytes) -> str:
    return f'"{hashlib.md5(content).hexdigest()}"'


class Bucket(http.server.ThreadingHTTPServer):
    """A request's kind is its method and the names in its query, such as "PUT partNumber uploadId"."""

    def __init__(self, faults: dict[str, list[int]]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, dict[int, bytes]] = {}
        self.part_sizes: list[int] = []  # of the last completed upload
        self.faults = faults  # by kind; each is used once, the last first
        self.before: Callable[[str, str], int | None] = lambda kind, key: None  # may block, or return a fault
        self.logins = {KEY: Login(SECRET)}  # by access key
        self.lock = threading.Lock()
        self.variables = {**CREDENTIALS, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.server_port}"}

    def page(self, query: Query) -> bytes:
        prefix, after = query["prefix"], query.get("continuation-token", "")
        keys = sorted(key for key in self.objects if key.startswith(prefix) and key > after)
        keys = [key for key in keys if query["delimiter"] not in key[len(prefix):]]
        page = keys[:KEYS_PER_PAGE]
        text = "".join(f"<Contents><Key>{escape(key)}</Key><Size>{len(self.objects[key])}</Size></Contents>"
                       for key in page)
        if page != keys:
            text += f"<IsTruncated>true</IsTruncated><NextContinuationToken>{escape(page[-1])}</NextContinuationToken>"
        return f"<ListBucketResult>{text}</ListBucketResult>".encode()

    def complete(self, key: str, upload: str, body: bytes) -> bytes:
        document = ElementTree.fromstring(body)
        listed = [(int(part.findtext("PartNumber", "")), part.findtext("ETag")) for part in document]
        require(listed and listed == sorted(listed), 400, "InvalidPartOrder")
        parts = [self.uploads[upload].get(number, b"") for number, _ in listed]
        require([etag(part) for part in parts] == [tag for _, tag in listed], 400, "InvalidPart")
        sizes = [len(part) for part in parts]
        require(all(size >= 5 << 20 for size in sizes[:-1]), 400, "EntityTooSmall")
        require(len(set(sizes[:-1])) <= 1 and sizes[-1] <= sizes[0], 400, "InvalidPart")
        self.objects[key], self.part_sizes = b"".join(parts), sizes
        del self.uploads[upload]
        return b"<CompleteMultipartUploadResult></CompleteMultipartUploadResult>"

    def multipart(self, method: str, key: str, query: Query, body: bytes) -> bytes:
        if "uploads" in query:
            upload = f"{uuid.uuid4().hex}+/="
            self.uploads[upload] = {}
            return b"<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>" % (
                upload.encode())
        upload = query["uploadId"]
        require(upload in self.uploads, 404, "NoSuchUpload")
        if method == "POST":
            return self.complete(key, upload, body)
        if method == "PUT":
            require(1 <= int(query["partNumber"]) <= 10_000, 400, "InvalidArgument")
            self.uploads[upload][int(query["partNumber"])] = body
        else:
            del self.uploads[upload]
        return b""

    def perform(self, method: str, key: str, query: Query, body: bytes, wanted_range: str) -> tuple[int, bytes]:
        if "list-type" in query:
            return 200, self.page(query)
        if "uploads" in query or "uploadId" in query:
            return 200, self.multipart(method, key, query, body)
        if method == "PUT":
            self.objects[key] = body
            return 200, b""
        require(key in self.objects, 404, "NoSuchKey")  # some services say so for DELETE too
        if method == "DELETE":
            del self.objects[key]
            return 204, b""
        first, last = map(int, re.findall(r"\d+", wanted_range))
        require(first < len(self.objects[key]), 416, "InvalidRange")
        return 206, self.objects[key][first:last + 1]


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Bucket

    def log_message(self, *_: object) -> None:
        pass

    def check_request(self, path: str, query: Query, body: bytes) -> None:
        scope, names, signature = re.findall(r"/(\S+), SignedHeaders=(\S+), Signature=(\S+)",
                                             self.headers["Authorization"])[0]
        request = "\n".join([
            self.command, urllib.parse.quote(path),
            urllib.parse.urlencode(sorted(query.items()), quote_via=urllib.parse.quote),
            *(f"{name}:{self.headers[name]}" for name in names.split(";")), "", names, hashlib.sha256(body).hexdigest(),
        ])
        text = ["AWS4-HMAC-SHA256", self.headers["X-Amz-Date"], scope, hashlib.sha256(request.encode()).hexdigest()]
        login = self.server.logins.get(re.findall(r"Credential=([^/]*)", self.headers["Authorization"])[0], Login(""))
        require(login.token in (None, self.headers["X-Amz-Security-Token"]), 400, "InvalidToken")
        require(time.time() < login.expires_s, 400, "ExpiredToken")
        key = b"AWS4" + login.secret.encode()
        for part in [*scope.split("/"), "\n".join(text)]:
            key = hmac.digest(key, part.encode(), "sha256")
        require(key.hex() == signature, 403, "SignatureDoesNotMatch")
        require(path.split("/")[1] == "bucket", 404, "NoSuchBucket")
        digest = self.headers["Content-MD5"]
        require(digest or self.command != "PUT", 400, "InvalidRequest")
        require(not digest or base64.b64decode(digest) == hashlib.md5(body).digest(), 400, "BadDigest")

    def answer(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        path, query = urllib.parse.unquote(url.path), dict(urllib.parse.parse_qsl(url.query, True))
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        kind, key = " ".join([self.command, *query]), path.removeprefix("/bucket/")
        fault = None
        try:
            self.check_request(path, query, body)
            faults = self.server.faults.get(kind)
            fault = faults.pop() if faults else self.server.before(kind, key)
            if fault is not None and fault > 0:
                raise Refusal(fault, "Injected")
            with self.server.lock:
                status, reply = self.server.perform(self.command, key, query, body, self.headers["Range"])
        except Refusal as refusal:
            status, reply = refusal.status, refusal.body
        self.close_connection = fault in (LOST_REPLY, CUT_REPLY)
        if fault == LOST_REPLY:
            return
        self.send_response(status)
        if fault != CUT_REPLY:
            self.send_header("Content-Length", str(len(reply)))
        self.send_header("ETag", etag(body))
        self.end_headers()
        self.wfile.write(reply[:10] if fault == CUT_REPLY else reply)

    do_GET = do_PUT = do_POST = do_DELETE = answer


@contextlib.contextmanager
def s3_stand_in(faults: dict[str, list[int]] | None = None) -> Iterator[Bucket]:
    with Bucket(faults or {}) as bucket:
        threading.Thread(target=bucket.serve_forever, args=(0.02,)).start()
        try:
            yield bucket
        finally:
            bucket.shutdown()
