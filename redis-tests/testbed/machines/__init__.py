"""Simulated machines, and limits on a process's memory, disk and system calls."""
