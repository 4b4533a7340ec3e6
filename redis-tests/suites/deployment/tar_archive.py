"""The tar archive on systems that lack its libraries. production.py follows the guide with it."""

import contextlib
import os
import re
import shutil
import signal
import ssl
import subprocess
import sys

from testbed.backup.s3_stand_in import s3_stand_in
from testbed.harness import Skip, wait_for
from testbed.machines.debian_roots import CURRENT_DEBIAN, in_root, new_root
from testbed.programs import offline, output, run, scratch_folder
from testbed.project.packages import PROGRAMS, check_service, make_package, run_three_nodes_in, unpack_archive

# Gives every name the address 127.0.0.1, and no IPv6 address.
NAME_SERVER = r"""
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
print("ready", flush=True)
while True:
    query, client = server.recvfrom(512)
    answers = [b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4\x7f\0\0\1"] if query.endswith(b"\0\1\0\1") else []
    header = query[:2] + b"\x81\x80\0\1\0" + bytes([len(answers), 0, 0, 0, 0])
    server.sendto(header + query[12:] + b"".join(answers), client)
"""
AUTHORITY_FILES = {"Alpine": "etc/ssl/certs/ca-certificates.crt", "SUSE": "etc/ssl/ca-bundle.pem",
                   "RHEL": "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"}


def install(context):
    """Returns the prefix of an installation. The unpacked archive lies beside it."""
    folder = context.enter(scratch_folder())
    output(unpack_archive(context, folder / "unpacked"), "--prefix", "a prefix", cwd=folder)
    return folder / "a prefix"


class EmptyRoot:
    """Has only an installation and /proc: no shell, no C library, no /dev and no /etc."""

    def __init__(self, prefix, name, wrap=()):
        if os.geteuid() != 0 or run(["unshare", "--mount", "true"])[0] != 0:
            raise Skip("needs root, and the right to create namespaces")
        self.prefix, self.path, self.wrap = prefix, prefix.with_name(name), wrap
        shutil.copytree(prefix, f"{self.path}{prefix}", symlinks=True, copy_function=os.link)
        (self.path / "proc").mkdir()

    def write(self, path, text, encoding="utf-8"):
        (self.path / path).parent.mkdir(parents=True, exist_ok=True)
        (self.path / path).write_text(text, encoding)

    def command(self, program, *arguments):
        enter = 'mount -t proc proc "$0/proc" && exec chroot "$0" "$@"'
        return [*self.wrap, "unshare", "--mount", "sh", "-c", enter, self.path, self.prefix / "bin" / program,
                *arguments]

    def admin(self, *arguments, **options):
        return output(*self.command("capstan-admin", *arguments), **options).strip()


@contextlib.contextmanager
def running(command, **options):
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_secure_cluster_in_empty_roots(context):
    prefix = install(context)
    wrap = context.enter(offline(prefix.parent))
    name_server = context.enter(running([*wrap, sys.executable, "-c", NAME_SERVER], stdout=subprocess.PIPE))
    assert name_server.stdout.readline() == b"ready\n"
    admin = EmptyRoot(prefix, "admin", wrap)
    admin.admin("init", "--dir", "/cluster", "n1.test:7001", "n2.test:7002", "n3.test:7003")
    shutil.copytree(admin.path / "cluster/admin", admin.path / "etc/capstan")
    for name in "n1", "n2", "n3":  # the nodes find the names in /etc/hosts, and the tools by DNS
        node = EmptyRoot(prefix, name, wrap)
        shutil.copytree(admin.path / "cluster" / name, node.path / "etc/capstan")
        node.write("etc/hosts", "127.0.0.1 n1.test n2.test n3.test\n")
        node.write("var/log/capstan/capstan.log", "")
        flags = "/etc/capstan/capstan.conf", "--journal-segment-size", "4mb"
        server = context.enter(running(node.command("capstan-server", *flags)))

    wait_for(lambda: "9 of 9 checks passed" in run(admin.command("capstan-admin", "self-test"))[1],
             "the cluster works", 120, 0.2)
    script = "redis.call('SET', KEYS[1], cjson.encode({bit.bxor(5, 3)})) return redis.pcall('INCR', KEYS[1]).err"
    assert "not an integer" in admin.admin("call", "EVAL", script, 1, "key")
    assert admin.admin("call", "GET", "key") == "[6]"
    admin.admin("backup", "--to", "/backups")
    admin.admin("call", "DEL", "key")
    (admin.path / "tmp").mkdir(exist_ok=True)
    admin.admin("restore", "--from", "/backups", "--to", "n1.test:7001", "--match", "k*")  # starts capstan-server
    assert admin.admin("call", "GET", "key") == "[6]"
    server.send_signal(signal.SIGABRT)
    assert server.wait(60) == -signal.SIGABRT
    assert "capstan::Node::run" in (node.path / "var/log/capstan/capstan.log").read_text()


def test_the_files_of_other_distributions(context):
    prefix, authority = install(context), context.authority("public")
    server = authority.secure(context.server({"tls-auth-clients": "no"}, start=False))
    server.start()
    bucket, tls = context.enter(s3_stand_in()), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue("s3"))
    plain_accept = bucket.get_request

    def accept():
        connection, client = plain_accept()
        return tls.wrap_socket(connection, server_side=True), client

    bucket.get_request = accept
    variables = {"PATH": os.environ["PATH"], **bucket.variables,
                 "AWS_ENDPOINT_URL": f"https://127.0.0.1:{bucket.server_port}"}
    ping, listing = ("-p", str(server.port), "--tls", "call", "PING"), ("list", "s3://bucket/prefix")
    for name, path in AUTHORITY_FILES.items():
        root = EmptyRoot(prefix, name)
        assert "certificate" in run(root.command("capstan-admin", *ping), env=variables)[2]
        with open(authority.certificate) as certificate:
            root.write(path, certificate.read())
        root.write("usr/lib/ssl/openssl.cnf", "openssl_conf = a\n[a]\nproviders = b\n[b]\nbase = c\n[c]\nactivate = 1")
        assert root.admin(*ping, env=variables) == "PONG"
        root.admin(*listing, env=variables)
    for name, command in ("SSL_CERT_FILE", ping), ("AWS_CA_BUNDLE", listing):
        assert run(root.command("capstan-admin", *command), env={**variables, name: "/missing"})[0] != 0
    root.write("windows.conf", "port 7001\r\n", "utf-16")
    output(*root.command("capstan-server", "--check-config", "/windows.conf"))


def code_of(program, folder):
    output("objcopy", "--output-target=binary", "--only-section=.text", program, folder / "code")
    return (folder / "code").read_bytes()


def test_contents_upgrade_and_removal(context):
    prefix = install(context)
    folder, installer = prefix.parent, prefix.with_name("unpacked") / "install.sh"
    output("dpkg-deb", "--extract", make_package(context), folder / "deb")
    for program in PROGRAMS:
        assert code_of(prefix / "bin" / program, folder) == code_of(folder / "deb/usr/bin" / program, folder) != b""
    licences = prefix / "share/doc/capstan/licences"
    sources = {row.split()[0]: row.split()[2] for row in (licences / "sources.txt").read_text().splitlines()}
    libraries = {path.name for path in (prefix / "lib/capstan").rglob("*.so*")}
    assert libraries - set(sources) == {"ld.so", "libcapstan-environment.so"}
    texts = "".join((licences / source / "copyright").read_text() for source in sources.values())
    for licence in "LGPL-2.1", "LGPL-3", "GPL-3", "Apache-2.0":
        assert f"common-licenses/{licence}" in texts and (licences / "common-licenses" / licence).exists()
    assert "GCC RUNTIME LIBRARY EXCEPTION" in texts

    (prefix / "bin/other").touch()
    server = context.server(program=str(prefix / "bin/capstan-server"))
    with open(f"/proc/{server.pid}/maps") as maps:
        assert {os.path.dirname(path) for path in re.findall(r"/.*\.so.*", maps.read())} == {
            f"{prefix}/lib/capstan/bundle"}
    (folder / "unpacked/package/usr/share/doc/capstan/SECURITY.md").unlink()  # as if the next release lacked it
    output("chmod", "-R", "go=", folder / "unpacked")
    output(installer, "--prefix", prefix, umask=0o077)
    assert not (prefix / "share/doc/capstan/SECURITY.md").exists()
    assert output("find", prefix, "!", "-perm", "-o=r", "-o", "-path", "*/bin/capstan-*", "!", "-perm", "-o=x") == ""
    assert server.call("EVAL", "return cjson.encode({1})", 0).value == b"[1]"
    assert "must be outside" in run([installer, "--prefix", folder / "unpacked/package/usr"])[2]
    output(installer, "--remove", "--prefix", prefix)
    assert output("find", prefix, "-mindepth", 1, "!", "-type", "d", "-o", "-name", "capstan*") == (
        f"{prefix}/bin/other\n")
    assert "no archive is installed" in run([installer, "--remove", "--prefix", prefix])[2]


def test_current_debian(context):
    """The system has a newer glibc, and modules in nsswitch.conf that the bundled one cannot load."""
    context.require_deep()
    with scratch_folder() as folder, offline(folder) as wrap:
        root = folder / "root"
        new_root(CURRENT_DEBIAN, root)
        unpack_archive(context, root / "package")
        in_root(root, """
            apt-get update && apt-get install --yes --no-install-recommends busybox libnss-myhostname libnss-systemd
            mkdir /busybox && busybox --install -s /busybox""")
        said = in_root(root, """
            PATH=/busybox sh /package/install.sh --prefix /opt/capstan
            PATH=/busybox sh /package/install.sh --prefix /opt/capstan --remove
            find /opt ! -type d""")
        assert re.fullmatch(r"capstan: installed .*\ncapstan: removed .*\n", said), said
        in_root(root, "/package/install.sh")
        run_three_nodes_in(root, wrap)
        check_service(context, root, folder)
