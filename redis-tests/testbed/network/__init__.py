"""Networks that a test can cut, slow down and make lossy."""
