"""Benchmarks of pools and their workers: `pickup`, `zones`, `jobs` and `scaling`, each a command."""
