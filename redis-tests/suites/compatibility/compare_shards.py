"""The cases of compare.py on four shards. They use no hash tags."""

from compare.cases import all_cases

from testbed.differential.recorded_cases import run_case, start_server
from testbed.marks import quick_among

# The files with commands on several keys. The others run with --deep.
SPANNING = ("blocking", "functions", "scripts", "sort", "swapdb", "transactions")
KEYS_IN_ONE_COMMAND = {
    *b"bitop blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin copy georadius georadiusbymember".split(),
    *b"geosearchstore lcs lmove lmpop msetnx pfcount pfmerge rename renamenx rpoplpush sdiff sdiffstore sinter".split(),
    *b"sintercard sinterstore smove sunion sunionstore xread xreadgroup zdiff zdiffstore zinter zintercard".split(),
    *b"zinterstore zmpop zrangestore zunion zunionstore".split(),
}


def setup(context):
    context.require_capstan()
    start_server(context, {"shards": "4", "io-threads": "2"})


def depends_on_one_shard(case):
    """One call of SCAN visits one shard, and the script of an EVAL reaches the other shards a moment later."""
    commands = [[word.lower() for word in step.words[:2]] for step in case.steps if not step.is_action]
    return any(words[0] == b"scan" or words == [b"script", b"exists"] for words in commands)


def spans_shards(case):
    return case.file in SPANNING or any(step.words[0].lower() in KEYS_IN_ONE_COMMAND for step in case.steps)


@quick_among("acl: Commands, keys and selectors")
def tests(context):
    for case in all_cases():
        if not depends_on_one_shard(case) and (context.deep or spans_shards(case)):
            yield case.name, run_case(case)
