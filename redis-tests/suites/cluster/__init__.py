"""Membership, placement, failover and networking."""
