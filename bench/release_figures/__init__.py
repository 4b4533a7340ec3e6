"""The parts of `./capstan bench release`."""
