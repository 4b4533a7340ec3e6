"""Metrics, health, diagnosis and tracing."""
