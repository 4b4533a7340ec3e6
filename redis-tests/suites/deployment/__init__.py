"""Building, installing, configuring, starting and stopping."""
