"""Starts, drives and checks servers and clusters, for the test suites, the benchmarks, the demo and chaos runs."""
