"""Fixtures for a MinIO server and its client."""

from contextlib import closing

import boto3
import pytest

from tests.support.s3_server import serve_minio


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with serve_minio(tmp_path_factory.mktemp("minio")) as variables:
        yield variables


@pytest.fixture
def s3(minio, monkeypatch):
    for name, value in minio.items():
        monkeypatch.setenv(name, value)
    with closing(boto3.Session().client("s3", minio["AWS_REGION"], endpoint_url=minio["AWS_ENDPOINT_URL_S3"])) as s3:
        yield s3
