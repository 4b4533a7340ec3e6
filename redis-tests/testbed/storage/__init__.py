"""A server's files and disks, and their faults."""
