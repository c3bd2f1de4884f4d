"""The Java classes that PySpark builds columns with, looked up once.

For each `F.col`, `F.sum` or `select`, PySpark asks the JVM for a class and for a method before it calls that, and for a
short name the JVM searches every imported package in every jar. These were half of an audit's calls to the JVM.
"""

from __future__ import annotations

from typing import Any

from py4j.java_gateway import JavaClass, JavaMember
from pyspark.sql import SparkSession

_NAMES = ("functions", "org.apache.spark.sql.functions", "PythonUtils", "PythonSQLUtils")


class _Remembering(JavaClass):  # type: ignore[misc]
    """Keeps the methods that it was asked for; fields are read each time."""

    def __getattr__(self, name: str) -> Any:
        member = super().__getattr__(name)
        if isinstance(member, JavaMember):
            setattr(self, name, member)
        return member


def remember_names(spark: SparkSession) -> None:
    """Holds for as long as the session's JVM runs. A name that this Spark lacks is left alone. Idempotent."""
    for name in _NAMES:
        found = getattr(spark._jvm, name)
        if type(found) is JavaClass:
            setattr(spark._jvm, name, _Remembering(found._fqn, found._gateway_client))
