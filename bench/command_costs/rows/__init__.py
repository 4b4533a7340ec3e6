"""All rows, by family. model.py describes a row, and templates.py the notation of its commands."""
from command_costs.model import Data, Row, Sizes
from command_costs.rows import collections, documents, keys, mixes, patterns, sorted_sets, streams, strings

IDLE = Row("", Data(Sizes("second", ((1, 1),))), label="idle", family="server")

FAMILIES = {
    "strings": strings.STRINGS,
    "bitmaps": strings.BITMAPS,
    "hyperloglogs": strings.HYPERLOGLOGS,
    "keys": keys.ROWS,
    "server": keys.SERVER,
    "hashes": collections.HASHES,
    "lists": collections.LISTS,
    "sets": collections.SETS,
    "sorted-sets": sorted_sets.ROWS,
    "geo": sorted_sets.GEO,
    "streams": streams.ROWS,
    "json": documents.JSON,
    "bloom": documents.BLOOM,
    "scripts": patterns.SCRIPTS,
    "patterns": patterns.ROWS,
    "mixes": mixes.ROWS,
}

ROWS = [IDLE, *(row._replace(family=family) for family, rows in FAMILIES.items() for row in rows)]
