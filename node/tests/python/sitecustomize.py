"""Runs at the start of every test script, because the harness puts this directory on `PYTHONPATH`."""

import gc

# Importing an SDK creates millions of objects, which the default threshold of 700 scans over and over.
gc.set_threshold(100_000)
