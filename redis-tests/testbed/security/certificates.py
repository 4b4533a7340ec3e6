"""Certificates for nodes under test, made with the program openssl."""

import os
import pathlib
import shutil
import ssl
import subprocess
import tempfile
import time

NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-noenc"]
# Only `openssl ca` can issue an expired certificate in every version of OpenSSL 3, and it needs a configuration file.
CA_CONFIG = """
[ca]
default_ca = authority
[authority]
certificate = ca.crt
private_key = ca.key
database = issued/index
new_certs_dir = issued
rand_serial = yes
default_md = sha256
policy = subject
copy_extensions = copy
[subject]
commonName = supplied
"""


def days_from_now(days):
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + days * 86400))


class Authority:
    """A certificate authority in a directory of its own, gone when it is closed."""

    def __init__(self, name):
        self.directory = tempfile.mkdtemp(prefix="redis-tests.")
        self.certificate = self.path("ca.crt")
        subject = ["-subj", "/CN=" + name, "-addext", "keyUsage=critical,keyCertSign"]
        self.openssl("req", "-x509", *NEW_KEY, *subject, "-keyout", "ca.key", "-out", "ca.crt")
        os.mkdir(self.path("issued"))
        pathlib.Path(self.path("issued/index")).touch()
        pathlib.Path(self.path("ca.conf")).write_text(CA_CONFIG)

    def path(self, name):
        return os.path.join(self.directory, name)

    def openssl(self, *words):
        command = ["openssl", *words]
        done = subprocess.run(
            command, cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, timeout=60, check=False
        )
        assert done.returncode == 0, "openssl %s: %s" % (" ".join(words), done.stderr.decode())

    def issue(self, name, days=2, usage="serverAuth,clientAuth", uris=()):
        """The paths of a certificate that it signs, and of the key. With negative days, it has expired."""
        if not os.path.exists(self.path(name + ".crt")):
            alternatives = ",".join(["IP:127.0.0.1", *("URI:" + uri for uri in uris)])
            subject = ["-subj", "/CN=" + name, "-addext", "subjectAltName=" + alternatives]
            subject += ["-addext", "extendedKeyUsage=" + usage]
            self.openssl("req", *NEW_KEY, *subject, "-keyout", name + ".key", "-out", name + ".csr")
            dates = ["-startdate", days_from_now(min(0, days - 1)), "-enddate", days_from_now(days)]
            files = ["-config", "ca.conf", "-in", name + ".csr", "-out", name + ".crt"]
            self.openssl("ca", "-batch", "-notext", *dates, *files)
        return self.path(name + ".crt"), self.path(name + ".key")

    def files(self, name):
        """The directives with which a server has such a certificate, and trusts those of this authority."""
        certificate, key = self.issue(name)
        return {"tls-cert-file": certificate, "tls-key-file": key, "tls-ca-cert-file": self.certificate}

    def directives(self, name):
        return {"tls-cluster": "yes", **self.files(name)}

    def client(self, with_certificate=True):
        context = ssl.create_default_context(cafile=self.certificate)
        context.verify_flags |= ssl.VERIFY_X509_STRICT  # the default since Python 3.13
        if with_certificate:
            context.load_cert_chain(*self.issue("client"))
        return context

    def flags(self, prefix="--"):
        """For redis-cli and our tools."""
        certificate, key = self.issue("client")
        return [prefix + "tls", prefix + "cacert", self.certificate, prefix + "cert", certificate, prefix + "key", key]

    def secure(self, server, name="server"):
        """Makes the port of a server that has not started a TLS port."""
        server.directives = {"port": 0, "tls-port": server.port, **self.files(name), **server.directives}
        server.tls = self.client()
        return server

    def end_of_log(self):
        return ""

    def close(self):
        shutil.rmtree(self.directory, ignore_errors=True)
