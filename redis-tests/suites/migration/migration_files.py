"""capstan-admin export FILE --for: real servers load the files that are written for them."""

import pathlib

from testbed.harness import info
from testbed.marks import quick
from testbed.migration.import_tools import other_servers, run_import
from testbed.migration.rdb_files import rdb_path
from testbed.project.admin_tool import admin, report, succeeds
from testbed.workloads.sample_data import FAR_MS, LIBRARY, as_map, assert_holds, contents, fill, run_all
from testbed.workloads.write_commands import parsed

VALKEY_LIBRARY = "#!lua name=fork\nserver.register_function('fork', function() return 1 end)"
NEWER = f"""HSET fields a 1 b 2; HPEXPIREAT fields {FAR_MS} FIELDS 1 a; XGROUP CREATE once g 0 MKSTREAM;
    XCFGSET once IDMP-DURATION 9000; XADD once IDMP producer message * f v; XADD jobs 1-1 f v; XADD jobs 2-1 f v;
    XGROUP CREATE jobs g 0; XREADGROUP GROUP g ada STREAMS jobs >; XNACK jobs g FAIL IDS 1 1-1"""
MODULES = "JSON.SET document $ [1]; BF.ADD filter a"
ALL = {"fields", "once", "jobs", "document", "filter", "#!lua name=fork"}


def filled(context):
    context.require_capstan()
    server = context.server({"shards": 3})
    fill(server)
    libraries = [LIBRARY + "\n-- unlike server.call()", VALKEY_LIBRARY]
    run_all(server, parsed(NEWER) + [["FUNCTION", "LOAD", code] for code in libraries])
    run_all(server, parsed(MODULES))
    return server


def listed(fields):
    return {key for row in fields["unsupported"] for key in row["first-keys"]}


def check_loaded_by(context, program):
    source = filled(context)
    other = context.server({"appendonly": "no", "sanitize-dump-payload": "yes"}, program=program)
    about = info(other)
    product = "valkey" if "valkey_version" in about else "redis"
    export = "export", rdb_path(other), "--for", f"{product}-{about[product + '_version']}"
    commands = {"fields": "HPEXPIREAT", "once": "XCFGSET", "jobs": "XNACK"}
    lacking = {key for key, name in commands.items() if other.call("COMMAND", "INFO", name).plain() == [None]}
    lacking |= {"document", "filter"} | ({"#!lua name=fork"} if product == "redis" else set())
    refused = report(context, source, *export)
    assert not refused["ok"] and listed(refused) == lacking and not list(rdb_path(other).parent.glob("dump.rdb*"))
    written = succeeds(context, source, *export, "--skip-unsupported")
    assert listed(written) == lacking and rdb_path(other).stat().st_mode & 0o777 == 0o600
    other.crash()
    losses = {"document": "DEL document", "filter": "DEL filter", "fields": "HPERSIST fields FIELDS 1 a",
              "jobs": "XACK jobs g 1-1"}
    run_all(source, [line.split() for key, line in losses.items() if key in lacking])
    expected = contents(source)
    assert_holds(other, expected)
    assert written["keys"] == len(expected) and written["libraries"] == len(other.call("FUNCTION", "LIST").value)
    assert other.call("FCALL", "answer", 0).value == 42
    assert other.call("FCALL", "fork", 0).is_error == (product == "redis")
    if "once" not in lacking:
        run_all(other, parsed("XADD once IDMP producer message * f v"))
        stream = as_map(other.call("XINFO", "STREAM", "once").plain())
        assert (stream[b"length"], stream[b"idmp-duration"]) == (1, 9000)


@quick
def test_the_reference_loads_its_file(context):
    check_loaded_by(context, context.reference)


def test_other_versions_load_their_files(context):
    for program in other_servers(context):
        check_loaded_by(context, program)


def test_converted_files_can_be_imported(context):
    source, target = filled(context), context.server()
    path = pathlib.Path(source.root, "dump.rdb")
    for name, header, pending in (("valkey-9.1", b"VALKEY080", 1), ("redis-8.8", b"REDIS0010", 2)):
        succeeds(context, source, "export", path, "--for", name, "--json-module", "--skip-unsupported")
        assert path.read_bytes().startswith(header) and run_import(context, target, path, "--replace")["ok"]
        reads = parsed("JSON.GET document; HPEXPIRETIME fields FIELDS 2 a b; XRANGE stream:long - +")
        assert run_all(target, reads) == run_all(source, reads)
        assert target.call("XPENDING", "jobs", "g").plain()[0] == pending


def test_without_a_target_the_export_warns(context):
    source = filled(context)
    path = pathlib.Path(source.root, "dump.rdb")
    assert listed(succeeds(context, source, "export", path)) == ALL | {"stream:long"}
    assert "--for" in succeeds(context, source, "export", path, "--skip-filters")["warning"]
    earlier = path.read_bytes()
    done = admin(context, source, "export", path, "--for", "redis-7.0")
    assert done.returncode == 1 and all(word in done.stdout for word in (*ALL, "--skip-unsupported", "--json-module"))
    assert "needs --for" in report(context, source, "export", path, "--skip-unsupported")["error"]
    for name in ("redis", "redis-6.2", "valkey-9", "other-8.0"):
        assert admin(context, source, "export", path, "--for", name).returncode == 2
    assert path.read_bytes() == earlier
    run_all(source, parsed("FLUSHALL; FUNCTION FLUSH; SET k v"))
    assert "warning" not in succeeds(context, source, "export", path, "--for", "valkey-9.1")
