"""The parts of `./capstan bench commands`."""
