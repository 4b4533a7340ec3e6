"""Rolling restarts and upgrades, and the data of earlier releases."""
