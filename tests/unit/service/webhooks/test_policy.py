import json

import pytest

from cqs.model.topic import Subscription, Topic
from cqs.service.webhooks import policy


def find(own=None, defaults=None):
    given = {} if defaults is None else {"DeliveryPolicy": json.dumps({"http": defaults})}
    topic = Topic(account="0", name="news", region="r", uid=1, created_ms=0, attributes=given)
    attributes = {} if own is None else {"DeliveryPolicy": json.dumps(own)}
    return policy.find_effective(topic, Subscription(id="", owner="", principal="", endpoint="", attributes=attributes))


def list_delays(found):
    return [round(delay) for retry in range(1, 200) if (delay := found.find_delay_s(retry)) is not None]


@pytest.mark.parametrize(
    ("function", "delays"),
    [
        ("linear", [2, 10, 17, 24, 32]),
        ("arithmetic", [2, 5, 11, 20, 32]),
        ("GEOMETRIC", [2, 4, 10, 19, 32]),
        ("exponential", [2, 4, 8, 16, 32]),
    ],
)
def test_the_back_off_lies_between_the_other_phases(function, delays):
    phases = {"numNoDelayRetries": 2, "numMinDelayRetries": 1, "numMaxDelayRetries": 2, "numRetries": 10}
    retries = phases | {"minDelayTarget": 2, "maxDelayTarget": 32, "backoffFunction": function}

    assert list_delays(find({"healthyRetryPolicy": retries})) == [0, 0, 2, *delays, 32, 32]


def test_each_part_is_the_subscriptions_else_the_topics_else_the_default():
    own = {"throttlePolicy": {"maxReceivesPerSecond": 7}}
    defaults = {"defaultThrottlePolicy": {"maxReceivesPerSecond": 1}, "defaultHealthyRetryPolicy": {"numRetries": 1}}

    assert (find().rate, list_delays(find())) == (0, [20, 20, 20])
    assert (find(own, defaults).rate, list_delays(find(own, defaults))) == (7, [20])
    assert find(own, defaults | {"disableSubscriptionOverrides": True}).rate == 1


@pytest.mark.parametrize(
    ("bad", "reason"),
    [
        ({"healthyRetryPolicy": {"numRetries": "3"}}, "healthyRetryPolicy.numRetries"),
        ({"healthyRetryPolicy": {"numRetries": 101}}, "numRetries must be less than or equal to 100$"),
        ({"healthyRetryPolicy": {"minDelayTarget": 0}}, "minDelayTarget"),
        ({"healthyRetryPolicy": {"minDelayTarget": 9, "maxDelayTarget": 8}}, "maxDelayTarget must be greater than"),
        ({"healthyRetryPolicy": {"numRetries": 2, "numNoDelayRetries": 3}}, "numRetries must be greater than"),
        ({"healthyRetryPolicy": {"backoffFunction": "cubic"}}, r"value \[cubic\] is not a valid backoff"),
        ({"throttlePolicy": {"maxReceivesPerSecond": 0}}, "^throttlePolicy.maxReceivesPerSecond must be >= 1$"),
        ({"requestPolicy": {"headerContentType": "text/plain\r\nHost: a"}}, "media type"),
    ],
)
def test_a_bad_policy_is_refused_and_counts_as_none_if_an_older_version_stored_it(bad, reason):
    with pytest.raises(ValueError, match=reason):
        policy.check_subscription_policy(json.dumps(bad))

    assert find(bad) == find()
