"""Runs the project's tests for `./capstan test` and `./capstan sanitize`. It needs only Python's standard library.

    options.py     the command line and the environment
    plans.py       the steps of each kind of run; start reading here
    builds.py      packages and build folders, through shell.sh
    unit_tests.py  lists unit tests, and runs them with CTest
    black_box.py   finds black-box tests, and runs them with pytest
    idle.py        works in the CPU time that the black-box tests leave
    report.py      steps and their counts
    console.py     runs a command and shows its output
    supervisor.py  stops all child processes at the end of a run

Paths are relative to the project's root. ../test_runner_test.py tests the parts, and the black-box suite `selection`
tests whole runs.
"""
