"""Sends commands that must succeed, or that must be refused."""

from testbed.resp import show


def ask(client, *command):
    reply = client.call(*command)
    assert not reply.is_error, (command[:6], reply)
    return reply.plain()


def refusal(client, *command):
    reply = client.call(*command)
    assert reply.is_error, (command[:2], str(reply))
    return reply.value.decode()


def error_of(reply):
    assert reply.is_error, reply
    return reply.value.decode("latin-1")


def values(client, commands):
    replies = client.pipeline(commands)
    assert not any(reply.is_error for reply in replies), [str(reply) for reply in replies if reply.is_error]
    return [reply.plain() for reply in replies]


def expect_no_errors(node, replies):
    errors = [show(reply) for reply in replies if reply.is_error]
    assert not errors, "%s answers %d of %d with errors: %s" % (node, len(errors), len(replies), errors[:3])


def configure(node, *pairs):
    assert node.call("CONFIG", "SET", *pairs).value == b"OK"
