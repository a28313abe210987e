"""Object stores on the loopback interface: SeaweedFS and MinIO if installed, and an in-process mock with fault injection."""
import base64
import collections
import datetime
import email.utils
import hashlib
import hmac
import http.client
import http.server
import json
import os
import re
import shutil
import ssl
import subprocess
import threading
import time
import urllib.parse

from harness import ROOT, free_port, until

KEY, SECRET, BUCKET = "test-key", "test-secret-0123456789", "segments"
PROGRAMS = {"seaweedfs": "weed", "minio": "minio"}


def signature(secret, method, target, headers, names, scope):
    """Computes an AWS Signature Version 4. The names in `headers` must be lowercase."""
    path, _, query = target.partition("?")
    pairs = sorted((name, urllib.parse.quote(value, safe="")) for name,
                   value in urllib.parse.parse_qsl(query, keep_blank_values=True))
    lines = [method, path, "&".join(f"{name}={value}" for name, value in pairs), *(f"{name}:{headers[name]}" for name in names)]
    request = "\n".join([*lines, "", ";".join(names), headers["x-amz-content-sha256"]])
    key = f"AWS4{secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    text = f"AWS4-HMAC-SHA256\n{headers['x-amz-date']}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
    return hmac.new(key, text.encode(), "sha256").hexdigest()


class Store:
    """Operations common to all test object stores."""

    port = 0
    scheme = "http"

    @property
    def settings(self):
        return ["remote.log.storage.system.enable=true", f"rsm.config.storage.s3.bucket.name={BUCKET}",
                f"rsm.config.storage.s3.endpoint.url={self.scheme}://127.0.0.1:{self.port}"]

    def send_request(self, method, target):
        stamp = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%SZ")
        headers = {"host": f"127.0.0.1:{self.port}", "x-amz-content-sha256": hashlib.sha256().hexdigest(), "x-amz-date": stamp}
        scope = f"{stamp[:8]}/us-east-1/s3/aws4_request"
        signed = signature(SECRET, method, target, headers, list(headers), scope)
        names = ";".join(headers)
        headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, Signature={signed}"
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request(method, target, headers=headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError:
            return 0, ""
        finally:
            connection.close()

    def names(self, part=""):
        """Returns the object keys that contain `part`."""
        found = []
        while True:
            after = f"&start-after={urllib.parse.quote(found[-1], safe='')}" if found else ""
            status, page = self.send_request("GET", f"/{BUCKET}?list-type=2{after}")
            assert status == 200, page
            found += re.findall("<Key>(.*?)</Key>", page)
            if "<IsTruncated>true" not in page:
                return [name for name in found if part in name]


class RealStore(Store):
    def __init__(self, kind, directory):
        self.port = free_port()
        (directory / "data").mkdir(parents=True)
        program = RealStore.program(kind)
        if kind == "minio":
            args = [
                "server",
                "--quiet",
                "--certs-dir",
                directory / "certs",
                "--address",
                f"127.0.0.1:{self.port}",
                directory / "data",
            ]
        else:
            user = {"name": "broker", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
            (directory / "users.json").write_text(json.dumps({"identities": [user]}))
            args = ["server", f"-dir={directory}/data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-filer",
                     "-s3",
                     f"-s3.config={directory}/users.json", f"-s3.port={self.port}", "-s3.port.iceberg=0", "-volume.max=100",
                     "-master.volumeSizeLimitMB=1000", "-volume.minFreeSpace=0"]
            ports = ["master.port", "volume.port", "filer.port"]
            args += [f"-{name}={free_port()}" for name in [*ports, *(f"{name}.grpc" for name in [*ports, "s3.port"])]]
        variables = {"HOME": str(directory), "MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_UPDATE": "off",
                     "MINIO_BROWSER": "off", "PATH": os.environ["PATH"]}
        self.process = subprocess.Popen([program, *args], env=variables, stdin=subprocess.DEVNULL,
                                        stdout=open(directory / "log", "wb"),
                                        stderr=subprocess.STDOUT)

        def is_ready():
            assert self.process.poll() is None, (directory / "log").read_text()
            time.sleep(0.1)
            return self.send_request("PUT", f"/{BUCKET}")[0] in (200, 409)
        try:
            until(is_ready, 180, f"{kind} does not serve")
        except BaseException:
            self.close()
            raise

    @staticmethod
    def program(kind):
        """Returns the path of the store's executable, or None if it is not installed."""
        return shutil.which(PROGRAMS[kind], path=f"{ROOT}/.venv/stores/bin:{os.environ['PATH']}")

    def close(self):
        self.process.kill()
        self.process.wait()


class FaultyStore(Store):
    """A mock store that verifies signatures and digests as S3 does.

    `fault` is called with the HTTP method and the object key. It may return a (status, error code) pair, or "drop" to close the
    connection.
    """

    def __init__(self, certificate=None):
        self.objects, self.secrets, self.tokens = {}, {KEY: SECRET}, {}
        self.fault = lambda method, name: None
        self.clock = 0
        # If true, every listing starts with an empty page.
        self.has_versions = False
        # The response to conditional writes, if the store rejects them all.
        self.conditional_error = None
        self.counts = collections.Counter()
        self.lock = threading.Lock()
        self.pages = {}
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), type("Own", (Handler,), {"store": self}),
                                                      bind_and_activate=False)
        self.server.request_queue_size = 128
        self.server.server_bind()
        self.server.server_activate()
        self.server.handle_error = lambda *_: None
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.server.socket, self.scheme = context.wrap_socket(self.server.socket, server_side=True), "https"
        self.port = self.server.server_address[1]
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def names(self, part=""):
        with self.lock:
            return sorted(name for name in self.objects if part in name)

    def contains(self, part, text):
        """Whether an object with `part` in its name contains `text`."""
        return any(text.encode() in self.objects.get(name, b"") for name in self.names(part))

    def remove(self, names):
        """Deletes objects, and returns them for `put`."""
        with self.lock:
            return {name: self.objects.pop(name) for name in names}

    def put(self, objects):
        with self.lock:
            self.objects.update(objects)

    def close(self):
        self.server.shutdown()
        self.server.server_close()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    store: FaultyStore

    def log_message(self, *_):
        pass

    def date_time_string(self, timestamp=None):
        return email.utils.formatdate(time.time() + self.store.clock, usegmt=True)

    def serve(self):
        size = int(self.headers.get("content-length", 0))
        body, (path, _, query) = self.rfile.read(size), self.path.partition("?")
        name = urllib.parse.unquote(path.removeprefix(f"/{BUCKET}").removeprefix("/"))
        if page := self.store.pages.get(path):
            response = page(self.headers, body)
        else:
            response = self.store.fault(self.command, name) or self.validation_error(path, body)
        if response == "drop" or len(body) < size:
            self.close_connection = True
            return
        if not response:
            with self.store.lock:
                self.store.counts[self.command, name] += 1
                response = self.perform(name, dict(urllib.parse.parse_qsl(query)), body)
        status, content, *headers = response
        content = f"<Error><Code>{content}</Code><Message>no</Message></Error>".encode() if isinstance(content, str) else content
        self.send_response(status)
        for header in [("content-length", len(content)), *headers]:
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def validation_error(self, path, body):
        headers = {name.lower(): value for name, value in self.headers.items()}
        key, scope, names, signed = re.fullmatch(
            r"AWS4-HMAC-SHA256 Credential=(.*?)/(.*), SignedHeaders=(.*), Signature=(.*)", headers["authorization"]).groups()
        sent = datetime.datetime.strptime(headers["x-amz-date"], "%Y%m%dT%H%M%S%z").timestamp()
        if abs(sent - time.time() - self.store.clock) > 900:
            return 403, "RequestTimeTooSkewed"
        if key not in self.store.secrets or headers.get("x-amz-security-token") != self.store.tokens.get(key):
            return 403, "InvalidAccessKeyId"
        if self.store.secrets[key] is None:
            return 400, "ExpiredToken"
        if signed != signature(self.store.secrets[key], self.command, self.path, headers, names.split(";"), scope):
            return 403, "SignatureDoesNotMatch"
        if path.split("/")[1] != BUCKET:
            return 404, "NoSuchBucket"
        if self.command == "PUT" and headers["content-md5"] != base64.b64encode(hashlib.md5(body).digest()).decode():
            return 400, "BadDigest"
        return None

    def perform(self, name, query, body):
        objects = self.store.objects
        if not name and self.store.has_versions and "continuation-token" not in query:
            token = "<NextContinuationToken>a/b+c=</NextContinuationToken>"
            return 200, f"<ListBucketResult><IsTruncated>true</IsTruncated>{token}</ListBucketResult>".encode()
        if not name:
            return 200, self.listing(query.get("prefix", ""), query.get("start-after", ""), "delimiter" in query)
        tag = f'"{hashlib.md5(objects[name]).hexdigest()}"' if name in objects and name.endswith("owner") else '"other"'
        if self.command == "PUT":
            if self.store.conditional_error and ("if-match" in self.headers or "if-none-match" in self.headers):
                return self.store.conditional_error
            if self.headers.get("if-match", tag) != tag or "if-none-match" in self.headers and name in objects:
                return 412, "PreconditionFailed"
            objects[name] = body
            return 200, b""
        if self.command == "DELETE":
            objects.pop(name, None)
            return 204, b""
        if name not in objects:
            return 404, "NoSuchKey"
        if span := re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("range", "")):
            return 206, objects[name][int(span[1]):int(span[2]) + 1]
        return 200, objects[name], ("etag", tag)

    def listing(self, prefix, after, has_delimiter):
        names = sorted(name for name in self.store.objects if name.startswith(prefix) and name > after)
        if has_delimiter:
            directories = sorted({prefix + name.removeprefix(prefix).split("/")[0] for name in names})
            entries = [f"<CommonPrefixes><Prefix>{directory}/</Prefix></CommonPrefixes>" for directory in directories]
        else:
            entries = [f"<Contents><Key>{name}</Key><Size>{len(self.store.objects[name])}</Size></Contents>" for name in names]
        # Use short pages, so that listings are paginated.
        more = str(len(entries) > 10).lower()
        return f"<ListBucketResult><IsTruncated>{more}</IsTruncated>{''.join(entries[:10])}</ListBucketResult>".encode()
