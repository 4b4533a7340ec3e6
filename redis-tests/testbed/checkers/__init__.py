"""Decide whether a recorded history or a series of measurements is correct."""
