"""Starts both servers of a pair, and calls through either."""

import json

from tests.support.waiting import wait_until


def read_metric(server, name):
    return next(
        float(line.split()[1]) for line in server.get("/metrics")[1].splitlines() if line.startswith(f"{name} ")
    )


def start_both(start, *flags):
    first, second = start("first", *flags), start("second", *flags)
    wait_until(lambda: read_metric(first, "cqs_standby_servers"))
    return first, second


def post(connection, action, **members):
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
    connection.request("POST", "/", json.dumps(members), headers)


def read(connection):
    with connection.getresponse() as response:
        return response.status, json.loads(response.read() or "{}")
