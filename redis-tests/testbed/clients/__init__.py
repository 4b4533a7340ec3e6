"""Clients of every kind, from checked calls to client libraries and a browser."""
