"""The programs and data of earlier releases, and upgrades from them."""
