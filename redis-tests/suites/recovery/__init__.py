"""Recovery from lost disks and operator mistakes."""
