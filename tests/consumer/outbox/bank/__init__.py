"""A Django project for tests. `python -m bank STEP...` runs functions of its `__main__`."""
