"""Reads what servers report about themselves, and runs the programs that collect it."""
