"""The web console at /ADMIN, built on the same service layer as the API.

Its source is the folder admin/ of the repository, which the wheel installs here: the top-level name `admin` belongs to
the user's project. So the console's modules import each other relatively, and all others import them as `cqs.admin`.
admin/ has no `__init__.py`, so that even a checkout on the path hides nobody's module of that name.
"""

from pathlib import Path

_HERE = Path(__file__).parent
if not (_HERE / "app.py").exists():  # a checkout
    __path__ = [str(_HERE.parents[1] / "admin")]
