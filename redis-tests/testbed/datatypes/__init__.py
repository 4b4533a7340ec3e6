"""Commands and checks for single data types, and for their large values."""
