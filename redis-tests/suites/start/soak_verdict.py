"""The verdicts of `./capstan chaos soak`, on synthetic series and on a queue that loses jobs."""

import math
import random

import pytest

from testbed.checkers.growth import BOUND, MACHINE_LOAD, MIB, CannotJudge, judge
from testbed.checkers.growth_samples import run_of
from testbed.marks import quick
from testbed.workloads.soak_load import Queue


def grows(kind, value_at):
    (trend,) = judge(run_of(kind, value_at))
    return trend.grows


def sawtooth(second, period=280):
    return second % period / period


@quick
def test_leaks_fail(context):
    noise = context.random.random
    assert grows("allocated memory", lambda s: 20 * MIB + 2 * 200 * s + noise() * MIB / 2), "two bytes per request"
    assert grows("disk space", lambda s: 20 * MIB + 10 * MIB * sawtooth(s) + 3000 * s), "under a sawtooth"
    assert grows("disk space", lambda s: 20 * MIB + 10_000 * s * sawtooth(s)), "only the teeth grow"
    assert grows("open files", lambda s: 45 + s // 300 + int(3 * noise())), "one per crash"
    assert grows("threads", lambda s: 14 + s // 900)
    assert grows("p99", lambda s: 5 + s / 200 + 100 * noise() ** 8)


def test_warm_up_and_plateaus_pass(context):
    assert not grows("allocated memory", lambda s: 20 * MIB + 10_000 * min(s, 1700))
    assert not grows("resident memory", lambda s: 100 * MIB * (1 - math.exp(-s / 500)))
    assert not grows("disk space", lambda s: 20 * MIB if s < 2000 else 40 * MIB), "a single step"
    assert not grows("threads", lambda s: 14 + (s % 50 == 0))


def test_sawtooth_and_noise_pass(context):
    for period in range(30, 900, 35):
        assert not grows("disk space", lambda s: 20 * MIB + 50 * MIB * sawtooth(s, period)), period
    draw = random.Random(1)
    for _ in range(20):
        assert not grows("allocated memory", lambda s: draw.gauss(20 * MIB, MIB / 2))
        assert not grows("p99", lambda s: 5 + draw.random() + (300 if draw.random() < s / 5000 else 0)), "busy machine"


def test_a_series_with_a_bound_may_rise_but_never_exceed_it(context):
    def exceeds(value_at):
        bound = {"n1: resident memory" + BOUND: 32 * MIB}
        (trend,) = judge([sample | bound for sample in run_of("resident memory", value_at)])
        return trend.grows

    assert grows("resident memory", lambda s: 8000 * s) and not exceeds(lambda s: 8000 * s)
    assert exceeds(lambda s: 10_000 * s)
    assert exceeds(lambda s: 33 * MIB if s == 100 else MIB), "once, during the warm-up"


def test_too_few_samples_get_no_verdict(context):
    ending = [{"seconds": sample["seconds"]} if sample["seconds"] > 2700 else sample for sample in run_of("p99", abs)]
    short, sparse = run_of("threads", abs, seconds=1100), run_of("threads", abs, step=60)
    for samples in ([], short, sparse, ending, run_of("unknown", abs)):
        with pytest.raises(CannotJudge):
            judge(samples)


def test_a_busier_machine_excuses_only_the_p99(context):
    rising = [{**sample, MACHINE_LOAD: sample["seconds"] / 500} for sample in run_of("p99", abs)]
    with pytest.raises(CannotJudge, match="load average"):
        judge(rising)
    assert judge([{**sample, MACHINE_LOAD: 7} for sample in rising])[0].grows
    assert all(trend.grows for trend in judge([{**sample, "n1: threads": sample["seconds"]} for sample in rising]))


def test_lost_and_doubled_jobs_fail(context):
    class Replay(Queue):
        def __init__(self, *jobs):
            super().__init__()
            self.undelivered, self.jobs = {1, 2}, iter(jobs)

        def take(self, client):
            return next(self.jobs, None)

    Replay(b"2 text", b"1 text").drain(None)
    with pytest.raises(AssertionError, match=r"lost: \[1\]"):
        Replay(b"2 text").drain(None)
    with pytest.raises(AssertionError, match="job 1 was delivered twice"):
        Replay(b"1 text", b"1 text").drain(None)
