"""Takes the place of an installed hiredis, so that redis-py uses its own parser on every machine.

With hiredis, redis-py 4.3 refuses BF.SCANDUMP. The C library has its own test, clients/hiredis.
"""

raise ImportError("the tests hide hiredis")
