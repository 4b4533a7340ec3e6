"""Users, certificates and secrets."""
