"""The build on other systems: the requirements that CMake checks, Clang, and a fresh Debian 13."""

import os
import re
import shutil
import subprocess

from testbed.builds import build_from_head, needs_build
from testbed.machines.debian_roots import CURRENT_DEBIAN, in_root, new_root
from testbed.paths import ROOT
from testbed.programs import offline, require, scratch_folder
from testbed.project.packages import build_clone, install_from_clone

STRICT = os.environ.get("CAPSTAN_STRICT") == "yes"
CLANG = "clang++-22"


def configure(folder, modules, *options):
    """Returns CMake's errors. `modules` gives libraries other versions; None removes one."""
    (folder / "modules").mkdir(exist_ok=True)
    for name, version in modules.items():
        needs = "" if version else "Requires: no-such-module\n"
        (folder / f"modules/{name}.pc").write_text(f"Name: {name}\nDescription:\nVersion: {version or 1}\n{needs}")
    search_path = f"{folder}/modules:{os.environ.get('PKG_CONFIG_PATH', '')}"
    done = subprocess.run(["cmake", "-S", ROOT, "-B", folder / "build", "-G", "Ninja", *options], text=True,
                          capture_output=True, env={**os.environ, "PKG_CONFIG_PATH": search_path})
    assert (done.returncode != 0) == ("CMake Error" in done.stderr), done.stderr
    return done.stderr if done.returncode else ""


def test_cmake_lists_all_unmet_requirements(context):
    with scratch_folder() as folder:
        errors = configure(folder, {"lmdb": "1.0.0", "libxxhash": "0.7.4", "libcurl": None})
        assert re.search(r"LMDB 0\.9\.24.*liblmdb-dev\): found 1\.0\.0\s.*another file format", errors), errors
        assert "xxHash 0.8 or later (Debian: libxxhash-dev): found 0.7.4" in errors, errors
        assert "libcurl 7.88 or later (Debian: libcurl4-openssl-dev): not found" in errors, errors
        assert "found 0.9.90" in configure(folder, {"lmdb": "0.9.90"})
        tools = dict.fromkeys(("libcurl", "libzstd", "pugixml", "zlib", "hiredis"))
        server_only = ["-DCAPSTAN_TOOLS=OFF", "-DCAPSTAN_TESTS=OFF"]
        server_only += [f"-DCMAKE_DISABLE_FIND_PACKAGE_{name}=ON" for name in ("CLI11", "boost_unit_test_framework")]
        assert configure(folder, {"lmdb": "0.9.35", "libxxhash": "0.8.3", **tools}, *server_only) == ""


def build_with_clang(context):
    """Compiles every source, the tests too, without optimisation."""
    context.require_deep()
    require(CLANG)
    build_clone("clang", f"-DCMAKE_CXX_COMPILER={CLANG}", f"-DCAPSTAN_WERROR={STRICT}", "-DCMAKE_BUILD_TYPE=None")


@needs_build(build_with_clang)
def test_clang(context):
    install_from_clone("clang")


def as_user(root, script, prefix=()):
    strict = "yes" if STRICT else "no"
    variables = f"CAPSTAN_STRICT={strict} PATH=/home/user/toolchain/bin:$PATH"
    return in_root(root, f"su - user -c 'set -e; export {variables}; cd source; {script}'", prefix)


def first_start_on_current_debian(folder):
    root = folder / "root"
    new_root(CURRENT_DEBIAN, root)
    in_root(root, """
        apt-get update && apt-get install --yes --no-install-recommends ca-certificates sudo
        useradd --create-home user
        echo 'user ALL=NOPASSWD: ALL' >/etc/sudoers.d/user""")
    shutil.move(folder / "source", root / "home/user")
    in_root(root, "chown -R user: /home/user")
    shutil.copy(shutil.which("micromamba"), root / "usr/local/bin")
    as_user(root, "deploy/install-toolchain.sh ~/toolchain")
    as_user(root, "./capstan up --single; ./capstan down; rm -r data; ./capstan build")


def build_on_current_debian(context):
    context.require_deep()
    require("micromamba")
    return build_from_head("current-debian", first_start_on_current_debian)


@needs_build(build_on_current_debian)
def test_current_debian_through_sudo(context):
    folder = build_on_current_debian(context)
    with offline(folder) as prefix:
        said = as_user(folder / "root", "./capstan up; build/release/bin/capstan-admin -p 7001 self-test", prefix)
    assert "9 of 9 checks passed" in said, said
    shutil.rmtree(folder)
