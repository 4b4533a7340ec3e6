"""usage: celery_job.py URL NUMBER. Has a Celery worker double the number, and prints the result."""

import sys

from celery import Celery
from celery.contrib.testing.worker import start_worker

app = Celery(broker=sys.argv[1], backend=sys.argv[1])


@app.task
def double(number: int) -> int:
    return 2 * number


result = double.delay(int(sys.argv[2]))
with start_worker(app, perform_ping_check=False, shutdown_timeout=120):
    print(result.get(timeout=120), file=sys.__stdout__)
