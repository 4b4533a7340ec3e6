"""`cmake --install` and the Debian package. Only the tests of a clone compile; the others use the existing build."""

import gzip
import os
import pathlib
import platform
import re

from testbed.builds import needs_build
from testbed.harness import Skip, info
from testbed.machines.debian_roots import in_root, new_root
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.programs import DEPLOY, offline, output, require, scratch_folder
from testbed.project.packages import (PROGRAMS, build_clone, check_installation, check_manual, check_service,
                                      existing_build, install_from_clone, make_package, run_three_nodes_in)


@quick
def test_cmake_install(context):
    with scratch_folder() as folder:
        output("env", f"DESTDIR={folder}", "cmake", "--install", existing_build(context), "--prefix", "/a prefix")
        assert os.listdir(folder) == ["a prefix"]
        check_installation(folder / "a prefix")


def check_versions(context, prefix, version):
    assert info(context.server(), "server")["capstan_version"] == version
    for program in PROGRAMS:
        assert re.findall(r"\d+\.\d+\.\d+", output(prefix / "bin" / program, "--version"))[0] == version
    pages = {page.name: gzip.decompress(page.read_bytes()).decode() for page in prefix.glob("share/man/*/*")}
    assert [f'"Capstan {version}"' in text for text in pages.values()] == [True] * 5
    assert "[NAME=]HOST" in pages["capstan-admin.1.gz"]
    manifests = [DEPLOY / "docker/Dockerfile", *DEPLOY.rglob("*.yaml")]
    assert {tag for file in manifests for tag in re.findall(r"capstan:(\d+\.[\d.]+)", file.read_text())} == {version}
    chart = (DEPLOY / "helm/Chart.yaml").read_text()
    assert re.findall(r"(?m)^(?:version|appVersion): (.*)", chart) == [version] * 2


def restarted_by_needrestart(root, units):
    """Evaluates the package's file as needrestart does, after a rule that stands for needrestart's own."""
    script = """
        use strict;
        my %nrconf = (override_rc => {qr(^dbus) => 0});
        eval do { local $/; <STDIN> };
        die $@ if $@;
        my $rules = $nrconf{override_rc};
        for my $unit (@ARGV) { print "$unit\\n" unless grep { $unit =~ /$_/ && !$rules->{$_} } keys %$rules }"""
    rules = (root / "etc/needrestart/conf.d/capstan.conf").read_text()
    return set(output("perl", "-e", script, *units, input=rules).split())


def test_debian_package(context):
    with scratch_folder() as folder:
        package, root = make_package(context), folder / "root"
        output("dpkg-deb", "--raw-extract", package, root)
        control = dict(re.findall(r"(?m)^(\w+): (.*)", (root / "DEBIAN/control").read_text()))
        assert control["Package"] == "capstan" and "liblmdb" in control["Depends"]
        check_versions(context, root / "usr", control["Version"])
        assert "capstan::Node::run" in output("nm", "--demangle", root / "usr/bin/capstan-server")  # for crash reports
        in_etc = {f"/{file.relative_to(root)}" for file in root.glob("etc/**/*") if file.is_file()}
        assert in_etc == set((root / "DEBIAN/conffiles").read_text().split())
        unit = (root / "usr/lib/systemd/system/capstan.service").read_text()
        program, file, flags = re.findall(r"ExecStart=/(\S+) /(\S+) (.*)", unit)[0]
        output(root / program, "--check-config", root / file, *flags.split())
        units = {file.name for file in DEPLOY.glob("debian/*") if file.suffix in (".service", ".timer")}
        assert set(os.listdir(root / "usr/lib/systemd/system")) == units
        assert (root / "etc/default/capstan-admin").stat().st_mode & 0o777 == 0o600
        check_manual(root / "usr")
        documents = root / "usr/share/doc/capstan"
        assert pathlib.Path(ROOT, "LICENSE").read_text() in (documents / "copyright").read_text()
        changelog = gzip.decompress((documents / "changelog.gz").read_bytes()).decode()
        assert changelog.startswith(f"capstan ({control['Version']}) ") and control["Maintainer"] in changelog
        restarted = restarted_by_needrestart(root, [*units, "my-capstan.service", "dbus.service"])
        assert restarted == units - {"capstan.service", "capstan-backup.service"} | {"my-capstan.service"}


def test_lintian(context):
    context.require_deep()
    require("lintian")
    assert output("lintian", "--fail-on=error,warning", make_package(context)) == ""


def test_package_in_a_minimal_debian(context):
    context.require_deep()
    release = platform.freedesktop_os_release()
    if release["ID"] != "debian":
        raise Skip("a package for Debian must be built on Debian")
    with scratch_folder() as folder, offline(folder) as prefix:
        root = folder / "root"
        new_root(release["VERSION_CODENAME"], root)
        output("install", "-D", "-t", root / "package", make_package(context))
        in_root(root, "apt-get update && apt-get install --yes --no-install-recommends /package/capstan_*.deb")
        assert in_root(root, "stat -c %U:%a /var/lib/capstan /etc/capstan").split() == ["capstan:750"] * 2
        run_three_nodes_in(root, prefix)
        in_root(root, "dpkg --purge capstan; userdel capstan; test ! -e /var/lib/capstan")
        in_root(root, "apt-get install --yes --no-install-recommends /package/capstan_*.deb curl")
        check_service(context, root, folder)


def build_with_defaults(context):
    context.require_deep()
    build_clone("clone", "-DCAPSTAN_TESTS=OFF")


@needs_build(build_with_defaults)
def test_install_from_a_clone(context):
    install_from_clone("clone")


def test_the_server_contains_no_mutants(context):
    """Only the simulator may have the deliberate bugs that test its oracles."""
    context.require_capstan()
    symbols = output("nm", "--demangle", context.program).splitlines()
    assert any("capstan::" in symbol for symbol in symbols), "the server is stripped"
    mutants = [symbol for symbol in symbols if "mutant" in symbol.lower()]
    assert not mutants, mutants
