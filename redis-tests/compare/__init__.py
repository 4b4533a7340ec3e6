"""Comparison of replies with those recorded from Redis and Valkey; the cases are the *.cases files here."""
