"""Streams and their consumer groups."""
from command_costs.model import ELEMENTS, LINEAR, Data, Each, Row, on

STREAM = Data(ELEMENTS, ("XGROUP CREATE {k} g 0 MKSTREAM", Each("XADD {k} {r}-1 kind {e} id {r}")))
PENDING = STREAM.then("XREADGROUP GROUP g c1 COUNT {n} STREAMS {k} >")
ADD = "XADD {k} {next}-1 kind {e} id {r}"
DELIVER = ADD + "; XREADGROUP GROUP g c1 COUNT 1 STREAMS {k} >"

ROWS = [
    *on(STREAM, "XLEN {k}", "XRANGE {k} {r} + COUNT 10", "XREVRANGE {k} + - COUNT 10", "XREAD COUNT 10 STREAMS {k} {r}",
        "XINFO STREAM {k}", "XADD {k} * kind {e} id {r}", ADD + "; XTRIM {k} MAXLEN {n}"),
    Row("XRANGE {k} - +", STREAM.sized(*ELEMENTS.ranges[:2]), LINEAR, "XRANGE of all"),
    *(Row(operation, STREAM.small(), before=ADD) for operation in (
        "XDEL {k} {next}-1", "XDELEX {k} IDS 1 {next}-1", "XREADGROUP GROUP g c1 COUNT 1 STREAMS {k} >",
        "XIDMPRECORD {k} producer {u} {next}-1")),
    *on(STREAM.small(), "XSETID {k} {next}-1", "XCFGSET {k} IDMP-MAXSIZE {r}", "XGROUP SETID {k} g {r}-1",
        "XGROUP CREATE {k} new $; XGROUP DESTROY {k} new",
        "XGROUP CREATECONSUMER {k} g new; XGROUP DELCONSUMER {k} g new"),
    *on(PENDING, "XPENDING {k} g", "XINFO GROUPS {k}", "XINFO CONSUMERS {k} g", "XCLAIM {k} g c2 0 {r}-1"),
    Row("XPENDING {k} g - + 10", PENDING, label="XPENDING of a range"),
    *on(PENDING.small(), "XAUTOCLAIM {k} g c2 0 {r} COUNT 2", "XNACK {k} g FAIL IDS 1 {r}-1"),
    *(Row(operation, PENDING.small(), before=DELIVER)
      for operation in ("XACK {k} g {next}-1", "XACKDEL {k} g IDS 1 {next}-1")),
]
