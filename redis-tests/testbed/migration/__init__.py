"""Imports from Redis and exports to it."""
