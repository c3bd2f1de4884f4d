"""An alias of `cqs.shapes` under its earlier name, so that programs which import request and result types from here
keep working."""

import sys
from importlib import import_module
from pkgutil import iter_modules

from cqs import shapes

for _module in iter_modules(shapes.__path__):
    sys.modules[f"{__name__}.{_module.name}"] = import_module(f"{shapes.__name__}.{_module.name}")
sys.modules[__name__] = shapes
