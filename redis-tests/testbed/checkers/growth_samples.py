"""Made-up measurements of a soak run."""


def run_of(kind, value_at, seconds=3600, step=5):
    return [{"seconds": second, "n1: " + kind: value_at(second)} for second in range(step, seconds + 1, step)]
