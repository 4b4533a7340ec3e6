"""What a node answers when it lacks a majority or a quorum."""

from testbed.cluster import APPLIED, outcome, strong
from testbed.harness import wait_for

KEPT = "-UNCERTAIN %d of %d replicas acknowledged; the write is kept"
NOT_TAKEN = "-NOREPLICAS %d of %d replicas can take the write"
NEVER = 3_600_000  # a TIMEOUT that the client does not outwait: the reply must come for another reason


def expect_unavailable(node):
    """Without a majority: no write is taken, and no read is answered any more once a lease has run out."""

    def refused():
        fates = []
        for command in (("SET", "refused", "x"), ("GET", "refused")):
            reply = node.ask(*strong(300, *command), timeout=20.0)
            assert reply is not None, "%s does not answer %s within its TIMEOUT" % (node, command)
            fates.append(outcome(reply))
        assert fates[0] != APPLIED, "%s has taken a write" % node
        return fates[1] != APPLIED

    wait_for(refused, "%s refuses to read" % node, 30.0)
    for _ in range(3):
        assert refused(), "%s reads again" % node
