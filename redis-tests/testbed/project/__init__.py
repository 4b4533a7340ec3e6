"""What the project ships besides the server: the script, the manual, packages and capstan-admin."""
