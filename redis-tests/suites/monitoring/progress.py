"""Progress output on a terminal and in a log."""

import os
import re
import subprocess
import time

from testbed.backup.backup_tools import Tool, address
from testbed.load import Load
from testbed.marks import quick
from testbed.migration.import_tools import SOURCE


@quick
def test_a_log_gets_lines_at_growing_pauses(context):
    source, target = context.server(), context.reference_server(SOURCE)
    line = ("-p", source.port, "export", "--to", address(target), "--follow")
    with Load().client([source], lambda client: client.call("INCR", "n"), pause_s=0.05):
        began = time.monotonic()
        with Tool(context, *line, as_json=False) as tool:
            tool.wait_for(lambda: len(re.findall(r"^100% \d+ changes applied", tool.log(), re.M)) >= 4, "four lines")
            assert time.monotonic() - began >= 1 + 2 + 4 and "[#" not in tool.log(), tool.log()


def test_a_terminal_gets_a_bar(context):
    context.require_capstan()
    server = context.server()
    admin = os.path.join(os.path.dirname(context.program), "capstan-admin")
    screen, terminal = os.openpty()
    with open(screen, "rb", buffering=0) as shown, open(terminal, "wb"):
        subprocess.run([admin, "--no-config", "backup", "--from", address(server), "--to", server.root + "/backups"],
                       stdout=subprocess.DEVNULL, stderr=terminal, check=True)
        assert shown.read(4096).startswith(b"\r[####################] 100% copying")
