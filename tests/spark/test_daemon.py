"""A Python worker that Spark dismisses ends without an error. The test plays the JVM's part."""

import os
import socket
import subprocess
import sys
import tempfile

import pytest
from pyspark.serializers import UTF8Deserializer, read_int

from tests.support.waiting import wait_until
from tests.unit.sources import ROOT


def has_ended(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return True
    return False


@pytest.mark.extended
@pytest.mark.parametrize(("module", "is_noisy"), [("pyspark.daemon", True), ("spark_jobs.common.daemon", False)])
def test_an_idle_worker_whose_socket_closes(module, is_noisy):
    """Once PySpark's own daemon is quiet, ours can go."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        environ = os.environ | {"PYTHON_UNIX_DOMAIN_ENABLED": "true", "PYTHON_WORKER_FACTORY_SOCK_DIR": folder}
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        with subprocess.Popen([sys.executable, "-m", module], cwd=ROOT, env=environ, **pipes) as daemon:
            with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as answers:
                connection.connect(UTF8Deserializer().loads(daemon.stdout))
                pid = read_int(answers)
            wait_until(lambda: has_ended(pid), within_s=25)
            errors = daemon.communicate()[1].decode()

    assert ("BrokenPipeError" in errors) == ("Traceback" in errors) == is_noisy, errors
