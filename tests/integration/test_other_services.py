"""What boto3 shows when its clients of other services call CQS."""

import io

import boto3
import pytest
import urllib3
from botocore.config import Config
from botocore.exceptions import ClientError
from botocore.parsers import PROTOCOL_PARSERS

from cqs.testing import Server

pytestmark = pytest.mark.slow

OBJECT = {"Bucket": "photos", "Key": "cat.png"}
LARGE_BYTES = 8_000_000


@pytest.fixture(scope="module", params=["open", "signed"])
def server(request):
    with Server(auth=request.param) as server:
        yield server
        assert "Traceback" not in server.log


def connect(server, service, **config):
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "any"}
    return boto3.client(service, "us-east-1", endpoint_url=server.url, config=Config(**config), **keys)


def test_head_is_explained_in_a_header_and_the_log(server):
    server.reset()
    with pytest.raises(ClientError, match="Not Implemented") as raised:
        connect(server, "s3").head_object(**OBJECT)

    metadata = raised.value.response["ResponseMetadata"]
    assert metadata["RetryAttempts"] == 0
    assert "AWS_ENDPOINT_URL_S3" in metadata["HTTPHeaders"]["x-cqs-hint"]
    assert "AWS_ENDPOINT_URL_S3" in server.hints[-1]


@pytest.mark.parametrize(
    ("service", "operation", "members"),
    [
        *[("s3", "create_bucket", {"Bucket": name}) for name in ("photos", "health", "metrics")],
        ("s3", "list_buckets", {}),
        ("s3", "get_object", OBJECT),
        ("s3", "create_multipart_upload", OBJECT),
        ("dynamodb", "list_tables", {}),
        ("dynamodbstreams", "list_streams", {}),
        ("secretsmanager", "list_secrets", {}),
        ("stepfunctions", "list_state_machines", {}),
        ("cognito-idp", "get_user", {"AccessToken": "unsigned"}),
        ("lambda", "delete_function", {"FunctionName": "work"}),
        ("ses", "list_identities", {}),
        ("sesv2", "get_account", {}),
        ("ec2", "describe_regions", {}),
        ("route53", "list_hosted_zones", {}),
        ("cloudwatch", "list_metrics", {}),
        ("athena", "list_work_groups", {}),
    ],
)
def test_the_error_names_the_variable_that_the_sdk_reads(server, service, operation, members):
    client = connect(server, service)
    variable = "AWS_ENDPOINT_URL_" + client.meta.service_model.service_id.upper().replace(" ", "_")

    with pytest.raises(ClientError, match=rf"\(UnsupportedService\).* {variable}\b") as raised:
        getattr(client, operation)(**members)

    assert raised.value.response["ResponseMetadata"]["RetryAttempts"] == 0


def test_cbor_is_answered_in_cbor(server):
    headers = {"smithy-protocol": "rpc-v2-cbor", "Authorization": "Credential=a/1/r/monitoring/aws4_request"}
    with urllib3.PoolManager() as http:
        answer = http.request("POST", f"{server.url}/service/Metrics/operation/List", headers=headers)

    response = {"status_code": answer.status, "headers": answer.headers, "body": answer.data}
    error = PROTOCOL_PARSERS["smithy-rpc-v2-cbor"]().parse(response, None)["Error"]
    assert "AWS_ENDPOINT_URL_CLOUDWATCH " in error["Message"]


def test_large_upload_gets_the_error(server):
    with pytest.raises(ClientError, match="AWS_ENDPOINT_URL_S3"):
        connect(server, "s3").put_object(**OBJECT, Body=io.BytesIO(bytes(LARGE_BYTES)))


@pytest.mark.parametrize("signature", ["s3", "s3v4"])
def test_presigned_requests_get_the_error(server, signature):
    s3 = connect(server, "s3", signature_version=signature)
    form = s3.generate_presigned_post(**OBJECT)
    with urllib3.PoolManager(retries=False) as http:
        answers = [
            http.request("GET", s3.generate_presigned_url("get_object", OBJECT)),
            http.request("PUT", s3.generate_presigned_url("put_object", OBJECT), body=bytes(LARGE_BYTES)),
            http.request("POST", form["url"], fields=form["fields"] | {"file": "meow"}),
        ]

    assert [(one.status, b"AWS_ENDPOINT_URL_S3" in one.data) for one in answers] == [(400, True)] * 3


def test_an_action_of_sqs_stays_one_whatever_it_is_signed_for(server):
    headers = {"Authorization": "AWS4-HMAC-SHA256 Credential=a/20260101/us-east-1/execute-api/aws4_request"}
    with urllib3.PoolManager() as http:
        answer = http.request("GET", f"{server.url}/?Action=GetQueueUrl&QueueName=missing", headers=headers)

    assert (b"NonExistentQueue" if "AWS_ACCESS_KEY_ID" in server.environ else b"IncompleteSignature") in answer.data
