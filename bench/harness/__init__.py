"""Shared by the Python tests and benchmarks: see ../README.md. Put `bench` on PYTHONPATH."""
