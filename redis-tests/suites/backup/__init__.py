"""Backup, restore and point-in-time recovery."""
