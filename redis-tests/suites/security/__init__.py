"""TLS, ACLs, secrets and the audit log."""
