"""usage: celery_queue.py URL. Has a Celery worker double each number of the input, and prints the results."""

import gc
import sys

from celery import Celery
from celery.contrib.testing.worker import start_worker

# A collected result unsubscribes from its channel. redis-py 6.1 deadlocks if that interrupts another pub/sub command.
gc.disable()

app = Celery(broker=sys.argv[1], backend=sys.argv[1])
app.conf.task_acks_late = True
processed: list[int] = []


@app.task
def double(number: int) -> int:
    processed.append(number)
    return 2 * number


with start_worker(app, perform_ping_check=False, shutdown_timeout=120):
    for line in sys.stdin:
        results = [double.delay(int(word)) for word in line.split()]
        print(*(result.get(timeout=120) for result in results), file=sys.__stdout__, flush=True)
assert len(processed) == len(set(processed)), "a job ran twice"
