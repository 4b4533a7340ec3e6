"""A node receives messages of a newer release. The proxies between the nodes stand in for it by changing words."""

from testbed.cluster import CALM
from testbed.marks import quick
from testbed.resp import show


@quick
def test_an_unknown_forwarded_command_or_option_gets_an_error(context):
    context.require_capstan()
    cluster = context.cluster(directives=CALM, network="proxies")
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    cluster.insist(follower, "SET", "key", "old")
    cases = [
        (b"append", [("APPEND", "key", "new")]),
        (b"append", [("APPEND", "key", "too large for a batch" * 200)]),
        (b"append", [("MULTI",), ("SET", "key", "new"), ("APPEND", "key", "new"), ("EXEC",)]),
        (b"once", [("CONSISTENCY", "STRONG", "ID", "client", "1", "SET", "key", "new")]),
        (b"watch", [("WATCH", "key")]),
    ]
    with follower.connect() as client:
        for word, commands in cases:
            cluster.network.rewrite = lambda data, word=word: rename_in_call(data, word)
            reply = client.pipeline(commands)[-1]
            assert reply.is_error and "ERR node %s does not support" % leader.name in show(reply), show(reply)
            assert client.call("GET", "key").value == b"old"
    assert "makes no sense" not in leader.log()


def rename_in_call(data, word):
    before, call, rest = data.partition(b"\r\ncall")  # or "calls"
    return before + call + rest.replace(word, word[::-1], 1)
