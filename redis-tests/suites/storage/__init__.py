"""Durability, damaged files, full disks and repair."""
