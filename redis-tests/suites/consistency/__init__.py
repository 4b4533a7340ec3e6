"""The consistency levels, their options, and conflicts."""
