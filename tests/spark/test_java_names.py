"""Building a column asks the JVM for no name twice."""

from __future__ import annotations

from typing import TYPE_CHECKING
from unittest.mock import patch

if TYPE_CHECKING:
    from pyspark.sql import SparkSession


def test_column_that_is_built_again_looks_nothing_up(spark: SparkSession) -> None:
    from py4j.java_gateway import GatewayClient
    from py4j.protocol import CALL_COMMAND_NAME, REFLECTION_COMMAND_NAME
    from pyspark.sql import functions as F

    F.coalesce(F.sum("id"), F.lit(0))
    with patch.object(GatewayClient, "send_command", autospec=True, side_effect=GatewayClient.send_command) as send:
        total = F.coalesce(F.sum("id"), F.lit(0))

    commands = [call.args[1] for call in send.call_args_list]
    assert any(command.startswith(CALL_COMMAND_NAME) for command in commands)
    assert not any(command.startswith(REFLECTION_COMMAND_NAME) for command in commands)
    assert spark.range(5).agg(total).collect()[0][0] == 10
