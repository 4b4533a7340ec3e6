"""Runs cases on a server, and compares each reply with the recorded one.

Steps of the driver's own (`!name …`):
    !noreply COMMAND …   sends a command that must not be answered: an answer would be taken for the next one's
    !raw BYTES           sends bytes as they are, and compares one reply
    !closed              the server has closed the connection
    !gone KEY            waits until KEY has expired
    !scan [words…]       SCAN words… from cursor 0 to its end; the sets of keys are compared
    !elements HSCAN KEY [words…]   the same with a collection's fields and values, members, or members and scores
    !read                compares one more reply (a push, or the reply of a command sent with !send)
    !send COMMAND …      sends a command and does not wait for its reply
    !until N COMMAND …   repeats a command until it answers the integer N
    !blocked N           waits until N clients are blocked
    !settled             waits until no background save is under way
    !silent              nothing has arrived that was not asked for
"""

import fnmatch
import time

from compare.cases import expand, substitute, time_values
from compare.normalise import equal
from compare.recording import outdated, parse_reply, recorded_replies
from testbed.harness import ServerFailed, info, wait_for, wait_for_no_subscribers
from testbed.resp import Closed, Malformed, Reply, encode, show

REPLY_DEADLINE_S = 8.0
CLOSED = Reply("?", b"closed")
# Commands that change only the node that receives them.
FOR_EVERY_NODE = ([b"config", b"set"], [b"debug", b"set-active-expire"])


class Side:
    """A server and its connections during a case."""

    def __init__(self, server, protocol, case, other_nodes=()):
        self.server = server
        self.other_nodes = other_nodes
        self.protocol = protocol
        self.wanted = {word for step in case.steps for word in step.words}
        self.values = dict(case.values, port=str(server.port).encode())
        self.connections = {}

    def connection(self, number):
        if number not in self.connections:
            connection = self.server.connect(self.protocol, timeout=REPLY_DEADLINE_S)
            self.connections[number] = connection
            self.values["addr%d" % number] = connection.address.encode()
            # Who is named to others by its address has to be known to the server, too.
            if self.wanted & {b"$id%d" % number, b"$addr%d" % number}:
                self.values["id%d" % number] = str(connection.call("CLIENT", "ID").value).encode()
        return self.connections[number]

    def close(self):
        for connection in self.connections.values():
            connection.close()

    def words(self, step):
        return [self.word(each) for word in step.words for each in expand(word)]

    def word(self, word):
        if word.startswith(b"$id") and word[3:].isdigit():
            self.connection(int(word[3:]))
        if word.startswith(b"$addr") and word[5:].isdigit():
            self.connection(int(word[5:]))
        return substitute(word, self.values)

    def reply(self, step):
        """Does one step; the reply to compare."""
        try:
            if step.is_action:
                return self.act(step)
            words = self.words(step)
            if [word.lower() for word in words[:2]] in FOR_EVERY_NODE:
                for node in self.other_nodes:
                    node.call(*words)
            return self.connection(step.connection).call(*words)
        except (Closed, ConnectionError):
            if not self.server.is_running():
                raise ServerFailed("the server ended:\n" + self.server.log()[-3000:]) from None
            return CLOSED

    def act(self, step):
        action, *words = self.words(step)
        connection = self.connection(step.connection)
        return getattr(self, "do_" + action.decode())(connection, *words)

    def do_noreply(self, connection, *words):
        connection.send(*words)
        return Reply("+", b"sent")

    do_send = do_noreply

    def do_raw(self, connection, data):
        connection.send_raw(data)
        return connection.read()

    def do_read(self, connection):
        return connection.read()

    def do_closed(self, connection):
        return CLOSED if connection.is_closed() else Reply("?", b"open")

    def do_until(self, connection, number, *words):
        wait_for(lambda: connection.call(*words).value == int(number), "%r answers %r" % (words, number))
        return Reply("+", b"reached")

    def do_blocked(self, connection, number):
        wait_for(lambda: info(connection, "clients")["blocked_clients"] == number.decode(), "%r are blocked" % number)
        return Reply("+", b"blocked")

    def do_settled(self, connection):
        jobs = ("rdb_bgsave_in_progress", "aof_rewrite_in_progress")
        wait_for(lambda: "1" not in map(info(connection, "persistence").get, jobs), "background saves end")
        return Reply("+", b"settled")

    def do_silent(self, connection):
        try:
            return connection.read(timeout=0.05)
        except TimeoutError:
            return Reply("?", b"silent")

    def do_gone(self, connection, key):
        wait_for(lambda: connection.call("EXISTS", key).value == 0, "%r expires" % key)
        return Reply("+", b"gone")

    def do_scan(self, connection, *words):
        return scan_all(connection, [b"SCAN"], words)

    def do_elements(self, connection, command, key, *words):
        names_only = {word.upper() for word in (command, *words)} & {b"SSCAN", b"NOVALUES", b"NOSCORES"}
        return scan_all(connection, [command, key], words, in_pairs=not names_only)

    def replies(self, steps):
        return map(self.reply, steps)


class PipelinedSide(Side):
    """Sends all commands of a case in one write."""

    def replies(self, steps):
        connection = self.connection(1)
        connection.send_raw(b"".join(encode(*self.words(step)) for step in steps))
        return (connection.read() for _ in steps)


def scan_all(connection, command, options, in_pairs=False):
    """What a command with a cursor finds from the first to the last, as a set, since it may repeat itself."""
    cursor, found = b"0", set()
    for _ in range(100000):
        reply = connection.call(*command, cursor, *options)
        if reply.is_error:
            return reply
        cursor, items = reply.plain()
        found.update(zip(items[::2], items[1::2]) if in_pairs else zip(items))
        if cursor == b"0":
            return Reply("~", [Reply("$", word) for element in sorted(found) for word in element])
    raise AssertionError("%s does not come to its end" % command[0].decode())


def display(reply):
    return show(reply, 400)


class Comparison:
    """A server, the declared differences, and the counts for the summary.

    `other_nodes` get the settings that a case gives `server`.
    """

    def __init__(self, server, differences, other_nodes=()):
        self.other_nodes = other_nodes
        self.server = server
        self.differences = differences
        self.compared = 0

    def declared(self, text, ours):
        """A declared difference that fits; `same` as its reply pattern would hide nothing, so it needs one."""
        for difference in self.differences:
            if fnmatch.fnmatchcase(text.lower(), difference.command.lower()) and fnmatch.fnmatchcase(
                display(ours), difference.reply
            ):
                difference.used += 1
                return True
        return False

    @staticmethod
    def make_clean(server):
        """Empties the server; starts it anew where a case before has left it stopped, locked or paused."""
        try:
            if server.is_running() and not server.call("FLUSHALL").is_error:
                wait_for_no_subscribers(server)
                return
        except (OSError, Closed):
            pass
        if server.is_running():
            server.kill()
        server.start()
        server.call("FLUSHALL")

    def check(self, case):
        """Fails if anything differs, in any of the case's protocols."""
        mismatches = [line for protocol in case.protocols for line in self.run(case, protocol)]
        if mismatches:
            raise AssertionError("%d replies differ\n" % len(mismatches) + "\n".join(mismatches[:40]))

    def run(self, case, protocol, side_type=Side):
        """A list of mismatches, as text."""
        recorded = recorded_replies(case, protocol)
        return self.replay(case, protocol, recorded, side_type) if recorded else [outdated(case.file)]

    def replay(self, case, protocol, recorded, side_type=Side):
        """As run(), with the text of each step's expected reply in `recorded`."""
        self.make_clean(self.server)
        case.values, start = time_values(), time.monotonic()
        side = side_type(self.server, protocol, case, self.other_nodes)
        mismatches, step = [], case.steps[0]
        try:
            replies = side.replies(case.steps)
            for step, text in zip(case.steps, recorded):
                ours = next(replies)
                expected = parse_reply(text, side.values)
                self.compared += 1
                if equal(ours, expected, step.normalisers, time.monotonic() - start) or self.declared(step.text, ours):
                    continue
                mismatches.append(
                    "RESP%d %s.cases:%d %s\n    got      %s\n    expected %s"
                    % (protocol, case.file, step.line, step.text, display(ours), display(expected))
                )
        except (TimeoutError, ServerFailed, AssertionError, OSError, Malformed) as failure:
            mismatches.append("RESP%d %s.cases:%d %s\n    %s" % (protocol, case.file, step.line, step.text, failure))
        finally:
            side.close()
        return mismatches
