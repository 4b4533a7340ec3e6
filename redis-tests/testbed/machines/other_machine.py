"""Starts a server that sees another machine's memory, cores or limits (other_machine.cc)."""

import os

from testbed.harness import Skip


def start_on(context, server, **machine):
    library = os.path.join(context.build, "bin", "libredis-tests-other-machine.so")
    if not os.path.exists(library):
        raise Skip("not built: " + library)
    server.environment = {"LD_PRELOAD": library, **{name: str(value) for name, value in machine.items()}}
    return server.start()
