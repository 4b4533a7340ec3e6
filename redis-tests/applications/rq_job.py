"""usage: rq_job.py URL NUMBER. Has an RQ worker double the number, and prints the result."""

import sys

from redis import Redis
from rq import Queue, Worker

connection = Redis.from_url(sys.argv[1])
queue = Queue(connection=connection)
job = queue.enqueue("operator.mul", 2, int(sys.argv[2]))
Worker([queue], connection=connection).work(burst=True, logging_level="WARNING")
print(job.return_value())
