"""Backups in S3: against a mock that checks signatures and injects faults, and with --deep against SeaweedFS."""

import contextlib
import hashlib
import hmac
import http.server
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import threading
import urllib.parse
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from backup_tools import PATIENCE_S, address, assert_same, attempt, dump, run_all, succeed
from harness import Skip, free_port, wait_for

KEY, SECRET = "test-key", "test/secret+1"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
PLACE = "s3://bucket/night & day/ü"


class MockS3(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def is_signed(self, path, query, body):
        scope, names, signature = re.search(r"/(\S+), SignedHeaders=(\S+), Signature=(\S+)",
                                            self.headers["Authorization"]).groups()
        request = "\n".join([
            self.command, urllib.parse.quote(path),
            urllib.parse.urlencode(sorted(query.items()), quote_via=urllib.parse.quote),
            *("%s:%s" % (name, self.headers[name]) for name in names.split(";")), "", names,
            hashlib.sha256(body).hexdigest(),
        ])
        text = ["AWS4-HMAC-SHA256", self.headers["X-Amz-Date"], scope, hashlib.sha256(request.encode()).hexdigest()]
        key = b"AWS4" + SECRET.encode()
        for part in [*scope.split("/"), "\n".join(text)]:
            key = hmac.digest(key, part.encode(), "sha256")
        return key.hex() == signature

    def page(self, query):
        keys = sorted(key for key in self.server.objects if key > query.get("continuation-token", ""))
        entry = "<Contents><Key>%s</Key><Size>%d</Size></Contents>"
        text = "".join(entry % (escape(key), len(self.server.objects[key])) for key in keys[:3])
        if keys[3:]:
            text += "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>" % escape(keys[2])
        return b"<ListBucketResult>%s</ListBucketResult>" % text.encode()

    def perform(self, key, query, body):
        objects, parts = self.server.objects, self.server.parts
        if "list-type" in query:
            return self.page(query)
        if "uploads" in query:
            return b"<InitiateMultipartUploadResult><UploadId>a+b/c=</UploadId></InitiateMultipartUploadResult>"
        if self.command == "GET":
            first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
            return objects[key][first:last + 1]
        if self.command == "POST":
            objects[key] = b"".join(parts.pop(tag.text) for tag in ElementTree.fromstring(body).iter("ETag"))
            return b"<CompleteMultipartUploadResult/>"
        if "partNumber" in query:
            parts['"%s"' % query["partNumber"]] = body
        elif "uploadId" in query:
            parts.clear()
        elif self.command == "PUT":
            objects[key] = body
        else:
            del objects[key]
        return b""

    def answer(self):
        url = urllib.parse.urlsplit(self.path)
        path, query = urllib.parse.unquote(url.path), dict(urllib.parse.parse_qsl(url.query, True))
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        faults = self.server.faults.get(" ".join([self.command, *query]))
        if not self.is_signed(path, query, body):
            status, reply = 403, b"<Error><Code>SignatureDoesNotMatch</Code></Error>"
        elif faults:
            status, reply = faults.pop(), b"<Error><Code>Injected</Code></Error>"
        else:
            status, reply = 200, self.perform(path.removeprefix("/bucket/"), query, body)
        self.send_response(status)
        self.send_header("Content-Length", str(len(reply)))
        self.send_header("ETag", '"%s"' % query.get("partNumber"))
        self.end_headers()
        self.wfile.write(reply)

    do_GET = do_PUT = do_POST = do_DELETE = answer


@contextlib.contextmanager
def mock_s3(faults):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), MockS3) as s3:
        s3.objects, s3.parts, s3.faults = {}, {}, faults
        threading.Thread(target=s3.serve_forever, args=(0.02,)).start()
        try:
            yield s3, {**CREDENTIALS, "AWS_ENDPOINT_URL": "http://127.0.0.1:%d" % s3.server_port}
        finally:
            s3.shutdown()


def round_trip(context, variables):
    source, target = context.server(), context.server()
    back_up = ("backup", "--from", address(source), "--to", PLACE, "--load-percent", 100)
    first = succeed(context, *back_up, **variables)["id"]
    run_all(source, [("SET", n, context.random.randbytes(1 << 20)) for n in range(8)])
    assert succeed(context, *back_up, "--keep", 1, **variables)["deleted"] == [first]
    assert succeed(context, "verify", PLACE, **variables)["backups"] == 1
    succeed(context, "restore", "--from", PLACE, "--to", address(target), **variables)
    assert_same(dump(target), dump(source))
    wrong = {**variables, "AWS_SECRET_ACCESS_KEY": "wrong"}
    assert "SignatureDoesNotMatch" in attempt(context, "list", PLACE, **wrong)["error"]
    return back_up


def test_multipart_paging_and_retries(context):
    with mock_s3({"PUT partNumber uploadId": [500, 503], "POST uploadId": [200], "GET": [429]}) as (s3, variables):
        back_up = round_trip(context, variables)
        assert not any(s3.faults.values())
        s3.faults["POST uploadId"] = [503] * 7 if context.deep else [400]
        assert "Injected" in attempt(context, *back_up, **variables)["error"]
        assert len(s3.objects) == 2 and not s3.parts


def test_credentials_file(context):
    with mock_s3({}) as (_, variables), tempfile.NamedTemporaryFile("w") as file:
        file.write("[default]\naws_access_key_id=a\naws_secret_access_key=b\n\n[night]\r\n# a comment\n"
                   "aws_access_key_id = %s\r\naws_secret_access_key = %s\naws_session_token = t==\n" % (KEY, SECRET))
        file.flush()
        command = ("list", PLACE, "--s3-endpoint", variables["AWS_ENDPOINT_URL"])
        assert "no S3 credentials" in attempt(context, *command)["error"]
        assert "403" in attempt(context, *command, AWS_SHARED_CREDENTIALS_FILE=file.name)["error"]
        assert succeed(context, *command, AWS_SHARED_CREDENTIALS_FILE=file.name, AWS_PROFILE="night")["backups"] == []


def test_seaweedfs(context):
    context.require_deep()
    weed = shutil.which(os.environ.get("SEAWEEDFS", "weed"))
    if not weed:
        raise Skip("needs SeaweedFS' weed on PATH or in $SEAWEEDFS")
    ports = {name + suffix: free_port() for name in ("master", "volume", "filer", "s3")
             for suffix in (".port", ".port.grpc")}
    endpoint = "http://127.0.0.1:%d" % ports["s3.port"]
    create_bucket = ["curl", "-qsf", "--noproxy", "*", "-m", "20", "--aws-sigv4", "aws:amz:us-east-1:s3", "-X", "PUT",
                     "-u", KEY + ":" + SECRET, endpoint + "/bucket"]
    with tempfile.TemporaryDirectory() as directory:
        identity = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
        pathlib.Path(directory, "s3.json").write_text(json.dumps({"identities": [identity]}))
        line = [weed, "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3",
                "-s3.config=s3.json", "-s3.port.iceberg=0", "-master.telemetry=false", "-master.volumeSizeLimitMB=64",
                "-volume.max=30", *("-%s=%d" % port for port in ports.items())]
        with subprocess.Popen(line, cwd=directory, env={"HOME": directory}) as process:
            try:
                wait_for(lambda: subprocess.call(create_bucket) == 0, "SeaweedFS creates a bucket", PATIENCE_S, 0.5)
                round_trip(context, {**CREDENTIALS, "AWS_ENDPOINT_URL": endpoint})
            finally:
                process.kill()
