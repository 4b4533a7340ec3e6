"""Observes and changes the nodes of a running cluster: their links, shards and replicas."""
