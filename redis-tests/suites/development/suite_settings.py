"""A suite's declarations choose the settings of its servers, unless the command line or the test chooses them."""

from testbed.marks import quick
from testbed.project.sample_suites import run_pytest

SUITE = '''
def log(context, directives=()):
    node = context.cluster(directives=directives, network="loopback", start=False)["n1"]
    print("settings", node.directives["io-threads"], node.directives.get("stall-timeout"))

def tests(context):
    for number in range(12):
        yield "name_%d" % number, log

def test_own(context):
    log(context, {"io-threads": 5, "stall-timeout": 500})
'''
DECLARATIONS = "IO_THREADS = 2\nSTALL_TIMEOUT = 0\n"


def settings(context, declarations, *options):
    said = run_pytest(context, {"sample": declarations + SUITE}, "-s", *options)
    return [line.partition("settings ")[2] for line in said.splitlines() if "settings " in line]


@quick
def test_every_test_gets_the_settings_of_its_suite(context):
    assert settings(context, "") == ["1 None"] * 12 + ["5 500"]
    assert settings(context, DECLARATIONS) == ["2 0"] * 12 + ["5 500"]


def test_options_override_the_suite(context):
    assert settings(context, DECLARATIONS, "--io-threads=3", "--stall-timeout=7") == ["3 7"] * 12 + ["5 500"]
