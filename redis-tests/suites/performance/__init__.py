"""Bounds on CPU time and memory."""
