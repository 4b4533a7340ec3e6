"""Records the replies of Redis 8.8 and Valkey 9.1, which CAPSTAN_OTHER_SERVERS names. In redis-tests, run:

    python3 -m compare.record [newer/hashes.cases …]

Without arguments, it records all cases and both command tables. Replies that still fit stay as they are written.
"""

import os
import sys

from compare.cases import DIRECTIVES, ENVIRONMENT, SOURCES, recorded_cases, time_values
from compare.engine import Comparison, Side
from compare.normalise import equal, normalised
from compare.recording import RECORD_COMMAND, Placeholders, commands_path, parse_reply, recorded_replies, replies_path
from testbed.harness import Server, Skip, command_names
from testbed.import_tools import other_server
from testbed.resp import Reply

FIRST_CLIENT_ID = 3100  # so that no count in a reply is mistaken for a client's id


def start(source):
    return Server(other_server(SOURCES[source]), DIRECTIVES, environment=ENVIRONMENT)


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
            new = Placeholders(side.values, case).text(normalised(reply, step.normalisers))
            fitting = [t for t in (old, new) if t and equal(reply, parse_reply(t, side.values), step.normalisers)]
            assert fitting, "%s: a second normalisation changes %s" % (step.text, new)
            texts.append(fitting[0])
    finally:
        side.close()
    return texts


def case_lines(server, case):
    replies = [record_case(server, case, protocol) for protocol in case.protocols]
    yield "\n== " + case.title
    for step, *texts in zip(case.steps, *replies):
        yield step.text
        if len(texts) == 2 and texts[0] == texts[1]:
            yield "  = " + texts[0]
        else:
            yield from ("  %d %s" % pair for pair in zip(case.protocols, texts))


def command_lines(server, reference):
    """The lines of commands.txt. `reference` is Redis 7.0."""
    with server.connect() as client, reference.connect() as old_client:
        names, old_names = command_names(client), command_names(old_client)
        assert names >= old_names, "commands of Redis 7.0 are gone: %s" % sorted(old_names - names)
        for name in sorted(names):
            info, old_info = (each.call("COMMAND", "INFO", name).value[0] for each in (client, old_client))
            if name not in old_names or info.value[1] != old_info.value[1]:
                docs = client.call("COMMAND", "DOCS", name).plain()[1]
                docs = dict(zip(docs[::2], docs[1::2]))
                about = [docs.get(field, b"-").decode() for field in (b"group", b"since")]
                text = Placeholders().text(Reply("*", info.value[:9]))
                yield " ".join([name, "arity" if name in old_names else "new", *about, text])


def write(path, source, lines):
    text = "\n".join(["# Recorded from %s by `%s`." % (SOURCES[source], RECORD_COMMAND), *lines, ""])
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
    print("recorded", os.path.relpath(path))


def record_file(file):
    cases = [case for case in recorded_cases() if case.file == file]
    if not cases:
        sys.exit("there are no cases in compare/%s.cases" % file)
    with start(cases[0].source) as server:
        while server.call("CLIENT", "ID").value < FIRST_CLIENT_ID:
            pass
        write(replies_path(file), cases[0].source, [line for case in cases for line in case_lines(server, case)])


def main(paths):
    files = ["/".join(os.path.abspath(path).split(os.sep)[-2:]).removesuffix(".cases") for path in paths]
    for file in files or sorted({case.file for case in recorded_cases()}):
        record_file(file)
    for source in () if paths else SOURCES:
        with start(source) as server, Server("redis-server") as reference:
            write(commands_path(source), source, command_lines(server, reference))


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except Skip as reason:
        sys.exit(str(reason))
