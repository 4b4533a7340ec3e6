"""A program that uses redis-py's JSON interface. Arguments: host, port and protocol."""

import sys

import redis


def check_document(documents, wrapped):
    order = {"id": 7, "city": "Zürich", "paid": False,
             "lines": [{"sku": "rope", "price": 4.5}, {"sku": "oar", "price": 30}]}
    assert documents.set("a", "$", order) and documents.set("a", "$", 1, nx=True) is None
    assert documents.get("a") == order and documents.get("none") is None
    assert documents.get("a", "$.lines[?(@.price > 5)].sku") == ["oar"]
    assert documents.get("a", ".id", ".city", no_escape=True) == {".id": 7, ".city": "Zürich"}
    assert documents.type("a", "$..price") == wrapped(["number", "integer"])
    assert documents.numincrby("a", ".id", 1) == wrapped(8)
    assert documents.nummultby("a", "$..price", 2) == [9.0, 60]
    assert documents.toggle("a", ".paid") in (True, "true") and documents.toggle("a", "$.paid") == [0]
    assert documents.strappend("a", "s", "$..sku") == documents.strlen("a", "$..sku") == [5, 4]
    assert documents.objkeys("a") == list(order) and documents.objlen("a", "$") == [4]
    assert documents.resp("a", ".lines[1]") == ["{", "sku", "oars", "price", 60]
    assert documents.debug("MEMORY", "a", ".paid") == 5


def check_arrays_and_several_keys(documents):
    assert documents.pipeline().set("b", ".", [1]).arrappend("b", ".", 2, 3).get("a", ".id").execute() == [True, 3, 8]
    assert documents.arrinsert("b", "$", 0, "x") == [4] and documents.arrindex("b", ".", 2) == 2
    assert documents.arrpop("b") == 3 and documents.arrtrim("b", ".", 1, 1) == documents.arrlen("b") == 1
    assert documents.mget(["a", "b", "none"], "$.id") == [[8], [], None]
    assert documents.clear("b") == documents.forget("b") == 1 and documents.delete("a", "$..sku") == 2
    if hasattr(documents, "mset"):
        assert documents.mset([("a", "$", {"x": 1}), ("b", "$", 2)]) and documents.merge("a", "$", {"x": None, "y": 3})
        assert documents.mget(["a", "b"], ".") == [{"y": 3}, 2]


def main(host, port, protocol):
    options: dict = {"protocol": int(protocol)} if redis.VERSION >= (5,) else {}
    documents = redis.Redis(host, int(port), decode_responses=True, **options).json()
    check_document(documents, lambda value: [value] if protocol == "3" else value)
    check_arrays_and_several_keys(documents)
    print("done")


if __name__ == "__main__":
    main(*sys.argv[1:])
