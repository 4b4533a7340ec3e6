"""Publish/subscribe and keyspace notifications."""
