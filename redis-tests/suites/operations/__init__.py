"""Operators' actions beside requests of all shapes."""
