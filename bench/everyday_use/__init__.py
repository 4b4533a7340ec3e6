"""The parts of `./capstan bench everyday`. rows.py combines workloads.py and conditions.py into the table's rows."""
