"""JSON documents and Bloom filters. Only a peer with these modules gives them a ratio."""
from command_costs.model import ELEMENTS, LINEAR, Data, Each, Row, on

DOCUMENT = Data(ELEMENTS.only(*ELEMENTS.ranges[:2], (15_000, 20_000)), (
    """JSON.SET {k} $ '{"name":"{e}","visits":1,"active":true,"address":{"city":"{e}","zip":1},"items":[]}'""",
    Each("JSON.ARRAPPEND {k} $.items", """'{"id":{r},"name":"{e}"}'""")))
SMALL = DOCUMENT.small()

JSON = [
    *on(DOCUMENT, "JSON.GET {k} $.address.city", "JSON.ARRLEN {k} $.items", """JSON.SET {k} $.name '"{e}"'""",
        "JSON.NUMINCRBY {k} $.visits 1", "JSON.ARRAPPEND {k} $.items {u}; JSON.ARRPOP {k} $.items"),
    Row("JSON.GET {k}", DOCUMENT, LINEAR, "JSON.GET of all"),
    Row("JSON.ARRINDEX {k} $.items 7", DOCUMENT, LINEAR),
    Row("""JSON.SET new{u} $ '{"name":"{e}","text":"{v}","tags":[1,2,3]}'""", SMALL, label="JSON.SET of a document"),
    *on(SMALL, "JSON.TYPE {k} $.name", "JSON.STRLEN {k} $.name", "JSON.OBJLEN {k} $", "JSON.OBJKEYS {k} $",
        "JSON.RESP {k} $.address", "JSON.MGET {k} {k} $.name", "JSON.DEBUG MEMORY {k}",
        "JSON.DEBUG DRYRUN {k} $.visits 2", "JSON.TOGGLE {k} $.active", "JSON.NUMMULTBY {k} $.visits -1",
        "JSON.NUMPOWBY {k} $.visits 2", """JSON.STRAPPEND {k} $.name '"x"'""",
        """JSON.MERGE {k} $.address '{"zip":{u}}'""", "JSON.MSET {k} $.visits {u} {k} $.address.zip {r}",
        "JSON.ARRINSERT {k} $.items 0 {u}; JSON.ARRTRIM {k} $.items 1 {n}",
        "JSON.SET {k} $.new {u}; JSON.DEL {k} $.new", "JSON.SET {k} $.new {u}; JSON.FORGET {k} $.new",
        "JSON.SET {k} $.new [1,2]; JSON.CLEAR {k} $.new"),
]

FILTER = Data(ELEMENTS, ("BF.RESERVE {k} 0.01 {n}0", Each("BF.MADD {k}", "{m}")))

BLOOM = [
    *on(FILTER, "BF.EXISTS {k} {m}", "BF.MEXISTS {k} [10: {m}]", "BF.ADD {k} new{u}"),
    *on(FILTER.small(), "BF.CARD {k}", "BF.INFO {k}", "BF.SCANDUMP {k} 1", "BF.MADD {k} [10: new{u}.{j}]",
        "BF.INSERT {k} ITEMS new{u}", "BF.RESERVE new{u} 0.01 1000"),
    Row("BF.LOADCHUNK new{u} {answer1} {answer2}", FILTER.small(), ask="BF.SCANDUMP {k} 0"),
]
