"""Eviction, expiry and client-side caching."""
