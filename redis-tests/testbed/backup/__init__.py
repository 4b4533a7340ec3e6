"""Backups, archives, standby links and the change feed, and stand-ins for the services that store them."""
