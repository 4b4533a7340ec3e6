"""Standby clusters."""
