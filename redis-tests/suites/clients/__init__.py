"""Client libraries, applications, and clients that misbehave."""
