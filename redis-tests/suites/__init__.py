"""The black-box tests. Python runs this file before any suite, and so before a suite imports a client library."""

from testbed import environment

environment.prepare()
