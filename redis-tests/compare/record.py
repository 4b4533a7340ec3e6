"""Records the replies of Redis 7.0, 7.4 and 8.8, and of Valkey 9.1. In redis-tests, run:

    python3 -m compare.record [hashes.cases newer/streams.cases …]

Without arguments, it records all cases and command tables. Replies that still fit stay as they are written.
Each server must be the redis-server on the PATH, or be named in CAPSTAN_OTHER_SERVERS.
"""

import contextlib
import os
import re
import sys

from compare.cases import DIRECTIVES, ENVIRONMENT, SOURCES, cases_of, time_values
from compare.engine import Comparison, Side
from compare.normalise import equal, normalised
from compare.recording import (LONGEST_TEXT, RECORD_COMMAND, Placeholders, commands_path, digest, parse_reply,
                               recorded_commands, recorded_replies, replies_path)
from testbed.harness import Server, Skip, command_names
from testbed.migration.import_tools import other_server
from testbed.resp import Reply

FIRST_CLIENT_ID = 3100  # so that no count in a reply is mistaken for a client's id


def start(release):
    return Server(other_server(release), DIRECTIVES, environment=ENVIRONMENT)


def reply_text(reply, step, placeholders):
    reply = normalised(reply, step.normalisers)
    text = placeholders.text(reply)
    varies = re.search(r"\{(?!rep)", text) or any(name.startswith("near") for name in step.normalisers)
    return text if varies or len(text) <= LONGEST_TEXT else placeholders.text(digest(reply))


def record_case(server, case, protocol):
    """The text of each step's reply."""
    Comparison.make_clean(server)
    case.values = time_values()
    side, texts = Side(server, protocol, case), []
    try:
        for step, old in zip(case.steps, recorded_replies(case, protocol) or [None] * len(case.steps)):
            try:
                reply = side.reply(step)
            except (AssertionError, OSError) as failure:
                sys.exit("RESP%d %s.cases:%d %s\n    %s" % (protocol, case.file, step.line, step.text, failure))
            new = reply_text(reply, step, Placeholders(side.values, case))
            fitting = [t for t in (old, new) if t and equal(reply, parse_reply(t, side.values), step.normalisers)]
            assert fitting, "%s: a second normalisation changes %s" % (step.text, new)
            texts.append(fitting[0])
    finally:
        side.close()
    return texts


def case_lines(server, case):
    replies = [record_case(server, case, protocol) for protocol in case.protocols]
    yield "\n== " + case.title
    if case.own_release:
        yield "# This case is recorded from %s." % case.own_release
    for step, *texts in zip(case.steps, *replies):
        yield step.text
        if len(texts) == 2 and texts[0] == texts[1]:
            yield "  = " + texts[0]
        else:
            yield from ("  %d %s" % pair for pair in zip(case.protocols, texts))


def command_lines(server, source):
    """The lines of a source's commands.txt."""
    old = recorded_commands("") if source else {}
    with server.connect() as client:
        names = command_names(client)
        assert names >= old.keys(), "commands of Redis 7.0 are gone: %s" % sorted(old.keys() - names)
        for name in sorted(names):
            info = client.call("COMMAND", "INFO", name).value[0]
            if name not in old or info.value[1] != old[name].info.value[1]:
                docs = client.call("COMMAND", "DOCS", name).plain()[1]
                docs = dict(zip(docs[::2], docs[1::2]))
                about = [docs.get(field, b"-").decode() for field in (b"group", b"since")]
                text = Placeholders().text(Reply("*", info.value[:9]))
                yield " ".join([name, "arity" if name in old else "new", *about, text])


def write(path, source, lines):
    text = "\n".join(["# Recorded from %s by `%s`." % (SOURCES[source], RECORD_COMMAND), *lines, ""])
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    print("recorded", os.path.relpath(path))


def record_file(file):
    cases = [case for case in cases_of(SOURCES) if case.file == file]
    if not cases:
        sys.exit("there are no cases in compare/%s.cases" % file)
    with contextlib.ExitStack() as stack:
        servers = {release: stack.enter_context(start(release)) for release in {case.release for case in cases}}
        for server in servers.values():
            while server.call("CLIENT", "ID").value < FIRST_CLIENT_ID:
                pass
        lines = [line for case in cases for line in case_lines(servers[case.release], case)]
        write(replies_path(file), cases[0].source, lines)


def file_of(path):
    """Accepts a path relative to compare/, or any path that leads through it."""
    return path.rpartition("compare/")[2].removesuffix(".cases")


def main(paths):
    for source in () if paths else SOURCES:
        with start(SOURCES[source]) as server:
            write(commands_path(source), source, command_lines(server, source))
    for file in [file_of(path) for path in paths] or sorted({case.file for case in cases_of(SOURCES)}):
        record_file(file)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except Skip as reason:
        sys.exit(str(reason))
