"""Commands compared with Redis and Valkey."""
