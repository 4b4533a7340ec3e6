"""Streams, JSON, Bloom filters, large collections, field TTLs and blocking commands."""
