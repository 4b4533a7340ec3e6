"""Data and background load, most with a record of what the servers must hold afterwards."""
