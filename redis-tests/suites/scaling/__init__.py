"""Several shards, and their splits and merges."""
