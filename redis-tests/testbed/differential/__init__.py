"""Random and recorded commands, and the comparison of their replies with Redis or a model."""
