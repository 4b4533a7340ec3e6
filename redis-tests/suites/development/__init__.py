"""Tests of the test machinery."""
