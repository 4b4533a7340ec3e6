"""The program behind `./capstan test` and `./capstan sanitize`, which start it in the project's root."""
import os
import sys

from test_runner import options, plans, supervisor


def main() -> int:
    try:
        chosen = options.parse(sys.argv[1], sys.argv[2:], os.environ)
    except options.UsageError as error:
        print(f"capstan: {error}", file=sys.stderr)
        return 1
    return supervisor.supervise(lambda: plans.run(chosen))


if __name__ == "__main__":
    sys.exit(main())
