"""--cut-over and --abort, which end an import or export from another terminal."""

import os
import subprocess

from testbed.marks import quick
from testbed.migration.export_tools import assert_exported, exporting, replica_of, run, run_export
from testbed.migration.import_tools import SOURCE, Importer, address, following, run_import
from testbed.monitoring.info_fields import figure


def setup(context):
    context.require_capstan()


@quick
def test_there_and_back(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    with following(context, capstan, redis, "--fence", "--fallback") as importer:
        run(redis, "SET k 1")
        assert "no export" in run_export(context, capstan, redis, "--cut-over")["error"]
        assert "no import" in run_import(context, context.server(), "--cut-over")["error"]
        report = run_import(context, capstan, "--cut-over")
        assert report["fenced"] and report == importer.report()
    assert run(capstan, "INCR k") == [2]
    with exporting(context, capstan, redis, "--fence") as exporter:
        assert "no import" in run_import(context, capstan, "--cut-over")["error"]
        report = run_export(context, capstan, redis, "--cut-over")
        assert report["fenced"] and report == exporter.report()
    assert_exported(capstan, redis)
    assert "CAPSTAN PROMOTE" in subprocess.check_output(
        [admin(context), "-p", str(capstan.port), "export", "--to", address(redis), "--abort"], text=True)


def admin(context):
    return os.path.join(os.path.dirname(context.program), "capstan-admin")


def test_giving_up(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    run(redis, "SET k 1 EX 600")
    with following(context, capstan, redis, "--fence") as importer:
        assert run_import(context, capstan, "--abort")["ended"] and "aborted" in importer.report()["error"]
    assert run(redis, "INCR k") == [2] and capstan.call("INCR", "k").value.startswith(b"READONLY")
    assert run(capstan, "TTL k")[0] <= 600 and "no import" in run_import(context, capstan, "--abort")["error"]

    with following(context, capstan, redis, "--fence", "--fallback") as importer:
        importer.cut_over()
    with exporting(context, capstan, redis, "--fence") as exporter:
        assert run_export(context, capstan, redis, "--abort")["ended"] and "aborted" in exporter.report()["error"]
    assert figure(capstan, "feed_subscribers") == 0 and run(capstan, "INCR k") == [3]
    assert redis.call("INCR", "k").value.startswith(b"NOREPLICAS")
    assert run_export(context, capstan, redis, "--finish")["ok"] and run(redis, "INCR k; DBSIZE") == [3, 1]


def test_an_export_to_a_lost_target_is_aborted(context):
    capstan, redis = context.server(), context.reference_server()
    with exporting(context, capstan, redis) as exporter:
        redis.kill()
        assert run_export(context, capstan, redis, "--abort")["ended"] and not exporter.report()["ok"]
    assert figure(capstan, "feed_subscribers") == 0


def test_giving_up_lifts_the_fence_of_a_failed_cut_over(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    replica = replica_of(context, redis)
    abort = ["--abort", "--from", address(redis)]
    with following(context, capstan, redis, "--fence", timeout=3) as importer:
        replica.kill()
        with Importer(context, capstan, "--cut-over") as request:
            importer.wait_for(lambda: "is fenced" in importer.log(), "the fence is up")
            assert "no longer be aborted" in run_import(context, capstan, *abort)["error"]
            assert "a replica has left" in request.report()["error"]
    assert redis.call("SET", "k", 1).value.startswith(b"NOREPLICAS")
    assert run_import(context, capstan, *abort)["lifted"] == [address(redis)] and run(redis, "INCR k") == [1]


def test_one_of_several_imports_is_chosen(context):
    capstan, first, second = context.server(), context.reference_server(SOURCE), context.reference_server(SOURCE)
    run(second, "CONFIG SET repl-diskless-sync-delay 600")
    with (following(context, capstan, first, "--merge", "--fence") as importer,
          Importer(context, capstan, "--from", address(second), "--follow", "--merge") as waiting):
        waiting.wait_for(lambda: figure(second, "connected_slaves") == 1, "the second import waits for its snapshot")
        assert "choose one with --from" in run_import(context, capstan, "--cut-over")["error"]
        assert "still copying" in run_import(context, capstan, "--cut-over", "--from", address(second))["error"]
        assert run_import(context, capstan, "--cut-over", "--from", address(first))["ok"] and importer.report()["ok"]
        assert waiting.process.poll() is None


def test_options_without_effect_are_refused(context):
    source = "--from 127.0.0.1:1"
    for line in ("import --cut-over --abort", "import --cut-over --force", f"import --cut-over {source} --follow",
                 f"import --cut-over {source} --from-tls", "import --abort --replace", "import --sentinel shop",
                 f"import {source} --sentinel-user u", f"import {source} --follow --fence --move-clients",
                 f"import {source} --sentinel shop --follow --move-clients", "export --cut-over",
                 "export --to 127.0.0.1:1 --cut-over --follow", "export --to 127.0.0.1:1 --abort --finish"):
        done = subprocess.run([admin(context), "-p", "1", *line.split()], capture_output=True, check=False)
        assert done.returncode == 2, line
