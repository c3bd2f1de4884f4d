"""The limits of SQS and SNS, each defined once. Times in ms or s as their names say, sizes in bytes."""

import re

MESSAGE_SIZE_MAX = 1_048_576
MESSAGE_SIZE_SETTING_MIN = 1_024
BATCH_SIZE_MAX = 1_048_576
BATCH_ENTRIES_MAX = 10
IMPORT_ENTRIES_MAX = 100
"""The most entries in one call of the extension ImportMessages."""
RECEIVE_COUNT_MAX = 10
WAIT_S_MAX = 20
VISIBILITY_S_MAX = 43_200
DELAY_S_MAX = 900
RETENTION_S_MIN, RETENTION_S_MAX = 60, 1_209_600
KMS_REUSE_S_MIN, KMS_REUSE_S_MAX = 60, 86_400
REDRIVE_COUNT_MIN, REDRIVE_COUNT_MAX = 1, 1_000
REDRIVE_COUNT_DEFAULT = 10
REDRIVE_SOURCES_MAX = 10
POLICY_SIZE_MAX = 8_192
POLICY_STATEMENTS_MAX = 20
POLICY_PRINCIPALS_MAX, POLICY_CONDITIONS_MAX = 50, 10
"""The most principals and conditions in one statement."""
IN_FLIGHT_MAX = 120_000
FIFO_LOOKAHEAD = 120_000
"""SQS looks at this many of a FIFO queue's first messages for a free group."""
TRACE_HEADER_MAX = 4_096
"""Not an SQS limit: SQS only requires an X-Ray header, which has a few hundred characters and counts towards no other
limit."""
TAGS_MAX, TAG_KEY_MAX, TAG_VALUE_MAX = 50, 128, 256
ATTRIBUTES_MAX = 10
ATTRIBUTE_NAME_MAX = ATTRIBUTE_TYPE_MAX = 256
NUMBER_DIGITS_MAX = 38
NUMBER_EXPONENT_MAX, NUMBER_EXPONENT_MIN = 126, -128
LIST_RESULTS_MAX = 1_000
PERMISSION_ACTIONS_MAX = 7
MOVE_RATE_MAX = 500
MOVE_TASKS_ACTIVE_MAX = 100
MOVE_TASKS_LISTED_MAX = 10
MOVE_TASK_MS_MAX = 129_600_000
DEDUP_WINDOW_MS = 300_000
ATTEMPT_WINDOW_MS = 300_000
RECREATE_WAIT_MS = 60_000
PURGE_WAIT_MS = 60_000
TOPIC_MESSAGE_SIZE_DEFAULT = 262_144
TOPIC_POLICY_SIZE_MAX = 30_720
SUBJECT_MAX = 100
TOPIC_PAGE = 100
SUBSCRIPTIONS_MAX = 5_000
"""The most subscriptions of a topic. SNS allows millions, but delivers after it has answered."""
FEW_SUBSCRIPTIONS_MAX = 100
"""The most subscriptions of a FIFO topic, or of a topic that allows messages above the default size."""
FAN_OUT_BYTES_MAX = 256 << 20
"""Not an SNS limit: the sizes of all copies that one call makes."""

TOPIC_NAME = re.compile(r"[A-Za-z0-9_-]{1,256}|[A-Za-z0-9_-]{1,251}\.fifo")
QUEUE_NAME = re.compile(r"[A-Za-z0-9_-]{1,80}|(?=.{6,80}\Z)[A-Za-z0-9_-]+\.fifo")
QUEUE_ARN = re.compile(r"arn:[a-z-]{1,20}:sqs:[A-Za-z0-9_-]{1,64}:[0-9]{12}:[A-Za-z0-9_.-]{1,80}")
BATCH_ENTRY_ID = re.compile(r"[A-Za-z0-9_-]{1,80}")
PERMISSION_LABEL = re.compile(r"[A-Za-z0-9_-]{1,80}")
GROUP_OR_DEDUP_ID = re.compile(r"[!-~]{1,128}")
"""MessageGroupId, MessageDeduplicationId, ReceiveRequestAttemptId: printable ASCII without space."""
ATTRIBUTE_NAME = re.compile(r"(?!(?i:aws\.|amazon\.))(?!\.)(?!.*\.\.)[\w.-]{1,256}(?<!\.)")
"""Letters and digits of any script: SQS documents only ASCII, but accepts more."""
_NOT_IN_XML = r"\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff"
"""The characters that XML 1.0 forbids. A class of the allowed characters would take thirty times as long to compile."""
ATTRIBUTE_TYPE = re.compile(rf"(String|Number|Binary)(\.[^{_NOT_IN_XML}]+)?")
BAD_CHARACTER = re.compile(f"[{_NOT_IN_XML}]")
"""Characters not allowed in bodies and attribute text (XML 1.0)."""
BAD_ASCII = tuple(filter(BAD_CHARACTER.match, map(chr, range(128))))
"""Those of them that are ASCII. Searching a long text for each in turn is many times faster than the pattern."""
REQUIRE_LEASE = "cqs.require-lease"
"""A receive that names this message attribute fails on a queue with single delivery."""
EXPLAIN_EMPTY = "cqs.explain-empty"
"""A receive that names this message attribute, and gets nothing although messages are ready, is told why."""
