"""Each alert fires for its trouble, once however many nodes report it, and ends with it: by `promtool test rules`."""

import re
from pathlib import Path

import pytest

from tests.support.needs import needs
from tests.unit.deploy.alert_cases import Case, build_test, check_rules
from tests.unit.deploy.monitoring import alerts


def build_slow_calls(metric: str, bound: str) -> dict[str, str]:
    """A histogram. For 20 minutes, 2 % of one instance's calls are far above the bound, and 0.5 % of the other's."""
    return {
        f'{metric}_bucket{{instance="slow", le="{bound}"}}': "0+980x20 20600+1000x20",
        f'{metric}_bucket{{instance="fast", le="{bound}"}}': "0+995x41",
        **{
            f'{metric}_bucket{{instance="{name}", le="{le}"}}': "0+1000x41"
            for name in ("slow", "fast")
            for le in ("1.0", "+Inf")
        },
    }


PAUSED = 'account="0", queue="paused"'
ORDERS, DEAD = 'account="1", queue="orders"', 'account="1", queue="dead"'
KEPT = 'account="1", queue="kept"'
OLD_ARCHIVE = {
    f"cqs_archive_queue{{{KEPT}}}": "1x81",
    f"cqs_oldest_message_age_seconds{{{KEPT}}}": "3600+60x81",
    f"cqs_retention_seconds{{{KEPT}}}": "3600x81",
    f"cqs_messages_expired_total{{{KEPT}}}": "0+5x81",
}
FIFO = 'account="1", queue="orders.fifo"'
FAILING = {
    f'cqs_messages_failing{{{ORDERS}, instance="a"}}': "_ 3x9 stale",
    f'cqs_messages_failing{{{ORDERS}, instance="b"}}': "_x5 2x15 stale",
    f'cqs_messages_failing{{{FIFO}, instance="a"}}': "_x5 1x9 stale",
}
COUNTS = {
    'job="grown", queue="a"': "0x9 2x19 3x100",
    'job="first scrape", queue="a"': "_x10 7x120",
    'job="restarted", queue="a", instance="old"': "0x4 stale",
    'job="restarted", queue="a", instance="new"': "_x10 1x4 stale _x9 1x105",
    'job="lowered", queue="a"': "5x79 4x50",
    'job="cleared", queue="a"': "0x9 1x19 0x100",
    'job="sound", queue="a"': "0x130",
}
"""Counts of the audit's findings. RISEN has the jobs that alert for them, by minute."""
RISEN = {
    5: ["lowered"],
    10: ["grown", "first scrape", "restarted", "lowered", "cleared"],
    20: ["grown", "first scrape", "restarted", "lowered", "cleared"],
    65: ["grown", "first scrape", "restarted"],
    85: ["grown"],
    95: [],
}
TIMES = {
    'job="grown"': "0x9 590x19 1790x100",
    'job="first scrape"': "_x10 1x120",
    'job="restarted", instance="old"': "0x4 stale",
    'job="restarted", instance="new"': "_x10 290x4 stale _x9 290x105",
    'job="lowered"': "999999x130",
    'job="cleared"': "0x9 590x19 0x100",
    'job="sound"': "0x130",
}
"""When those counts last rose. The clock of "lowered" is far ahead."""


def label_series(metric: str, series: dict[str, str], more: str = "") -> dict[str, str]:
    return {f"{metric}{{{labels}, {more}}}": values for labels, values in series.items()}


def build_rise(series: dict[str, str], labels: str = "") -> Case:
    """A case that fires as RISEN says, with these labels besides the job."""
    return Case(series, {minute: [f'job="{job}", {labels}' for job in jobs] for minute, jobs in RISEN.items()}, "5m")


NEW = 'account="1", topic="new"'
CASES = {
    "CqsDown": Case(
        {'up{job="cqs", instance="a"}': "1 0x4 1x5", 'up{job="other", instance="b"}': "0x10"},
        {1: [], 5: ['job="cqs", instance="a"'], 6: []},
    ),
    "CqsNoNodes": Case({'up{job="cqs"}': "1x5 stale _x9 1x5"}, {5: [], 10: ['job="cqs"'], 20: []}),
    "CqsNodesVanished": Case(
        {
            'cqs_nodes{job="shrunk", instance="a"}': "3x60 2x20 3x9",
            'cqs_nodes{job="shrunk", instance="b"}': "3x60 2x20 3x9",
            'cqs_nodes{job="upgraded"}': "3x50 4x9 3x30",
            'cqs_nodes{job="restarting"}': "3x75 2x5 3x9",
        },
        {80: ['job="shrunk"'], 90: []},
    ),
    "CqsNoActiveServer": Case(
        {'cqs_active{job="cqs", instance="a"}': "1x5 0x20", 'cqs_active{job="cqs", instance="b"}': "0x5 1x5 0x5 1"},
        {10: [], 15: ['job="cqs"'], 18: []},
    ),
    "CqsNoStandby": Case(
        {
            'cqs_active{instance="a"}': "1x30",
            'cqs_standby_servers{instance="a"}': "1x4 0x10 1x10",
            'cqs_active{instance="cut off"}': "0x30",
            'cqs_standby_servers{instance="cut off"}': "0x30",
        },
        {8: [], 12: ['instance="a"'], 16: []},
    ),
    "CqsNoSynchronousReplica": Case(
        {
            'cqs_active{job="cqs", instance="a"}': "1x30",
            'cqs_synchronous_replica{job="cqs", instance="a"}': "1x4 0x10 1x10",
            'cqs_active{job="cqs", instance="cut off"}': "0x30",
            'cqs_synchronous_replica{job="cqs", instance="cut off"}': "1x30",
        },
        {8: [], 12: ['job="cqs"'], 16: []},
    ),
    "CqsTakeoversFrequent": Case(
        {'cqs_takeovers_total{job="cqs", instance="a"}': "1x20 3x20 3+1x10 13x30"},
        {30: [], 52: ['job="cqs"'], 70: []},
    ),
    "CqsDegraded": Case(
        {
            'cqs_trouble{instance="a", worker="1", reason="lasting"}': "1x60 stale",
            'cqs_trouble{instance="a", worker="2", reason="lasting"}': "1x60 stale",
            'cqs_trouble{instance="a", worker="1", reason="brief"}': "_x57 1x3 stale",
        },
        {60: ['instance="a", reason="lasting"'], 61: []},
    ),
    "CqsStoreErrors": Case(
        {
            'cqs_store_errors_total{instance="a", call="append"}': "0+1x10 10x60",
            'cqs_store_out_of_reach{instance="a"}': "1x60 0",
        },
        {10: ['instance="a", call="append"'], 60: ['instance="a"'], 61: []},
    ),
    "CqsStoreSaturated": Case(
        {
            'cqs_store_saturation_ratio{instance="flooded", worker="1"}': "0.6x10 0x5",
            'cqs_store_saturation_ratio{instance="flooded", worker="2"}': "0x16",
            'cqs_store_saturation_ratio{instance="uneven"}': "0.9 0.2 " * 5 + "0.9 0x5",
            'cqs_store_saturation_ratio{instance="busy", worker="1"}': "0.2x16",
            'cqs_store_saturation_ratio{instance="busy", worker="2"}': "0.2x16",
            'cqs_store_saturation_ratio{instance="paused"}': "0x7 1 0x8",
        },
        {2: [], 10: ['instance="flooded"', 'instance="uneven"'], 14: []},
    ),
    "CqsStoreHostsLost": Case(
        {
            'cqs_store_hosts_lost{instance="a", worker="1"}': "1x10 0",
            'cqs_store_hosts_lost{instance="a", worker="2"}': "1x10 0",
        },
        {10: ['instance="a"'], 11: []},
    ),
    "CqsRepairOverdue": Case(
        {
            'cqs_repair_age_seconds{job="stopped", instance="a"}': "171000+60x33 stale",
            'cqs_repair_age_seconds{job="stopped", instance="next leader"}': "_x34 173040+60x20 600x9",
            'cqs_repair_age_seconds{job="never"}': "Inf " * 55 + "600x9",
            'cqs_repair_age_seconds{job="daily"}': "86400+60x65",
        },
        {30: ['job="never"'], 37: ['job="never"', 'job="stopped"'], 56: []},
    ),
    "CqsRepairUnknown": Case(
        {
            'cqs_repair_age_seconds{job="refused"}': "NaN " * 30 + "60x9",
            'cqs_repair_age_seconds{job="never"}': "Inf " * 39 + "Inf",
        },
        {10: [], 25: ['job="refused"'], 31: []},
    ),
    "CqsCommitsSlow": Case(build_slow_calls("cqs_commit_duration_seconds", "0.25"), {20: ['instance="slow"'], 30: []}),
    "CqsBackupOld": Case(
        {
            'cqs_backup_age_seconds{instance="daily"}': "82800+60x70 0+60x20",
            'cqs_backup_age_seconds{instance="failed"}': "90060+60x80 0+60x10",
            'cqs_backup_age_seconds{instance="never"}': "+Inf " * 81 + "0+60x10",
        },
        {30: [], 70: ['instance="failed"', 'instance="never"'], 85: []},
    ),
    "CqsCertificateExpires": Case(
        {
            'cqs_certificate_expiry_timestamp_seconds{instance="valid"}': "2000000x90",
            'cqs_certificate_expiry_timestamp_seconds{instance="renewed"}': "1000000x80 9000000x10",
        },
        {30: [], 70: ['instance="renewed"'], 85: []},
    ),
    "CqsNamesUnresolved": Case(
        {'cqs_unresolved_names{instance="brief"}': "1x2 0x12", 'cqs_unresolved_names{instance="a"}': "1x10 0x4"},
        {2: [], 8: ['instance="a"'], 13: []},
    ),
    "CqsDiskSpaceLow": Case(
        {'cqs_disk_free_bytes{instance="a"}': "20e9-1e9x18 20e9", 'cqs_disk_size_bytes{instance="a"}': "100e9x19"},
        {10: [], 18: ['instance="a"'], 19: []},
    ),
    "CqsDiskFillsUp": Case(
        {
            'cqs_disk_free_bytes{instance="fast"}': "100e9-2e9x50 33e6x60 50e9",
            'cqs_disk_free_bytes{instance="slow"}': "30e9-1e8x112",
            'cqs_disk_size_bytes{instance="fast"}': "100e9x112",
            'cqs_disk_size_bytes{instance="slow"}': "100e9x112",
        },
        {20: [], 35: ['instance="fast"'], 111: ['instance="fast"'], 112: []},
    ),
    "CqsDatabaseFillsUp": Case(
        {
            'cqs_database_size_bytes{job="fast", instance="a"}': "0+2e8x45 stale",
            'cqs_database_size_bytes{job="fast", instance="b"}': "_x46 9e9x20 1e9",
            'cqs_database_size_bytes{job="steady"}': "7e9x67",
            'cqs_database_capacity_bytes{job="fast", instance="a"}': "10e9x45 stale",
            'cqs_database_capacity_bytes{job="fast", instance="b"}': "_x46 10e9x21",
            'cqs_database_capacity_bytes{job="steady"}': "10e9x67",
        },
        {20: [], 30: ['job="fast"'], 46: ['job="fast"'], 66: ['job="fast"'], 67: []},
    ),
    "CqsCacheErrors": Case(
        {
            'cqs_cache_errors_total{instance="a", call="take"}': "0+1x10 10x60",
            'cqs_cache_servers_in_trouble{instance="a"}': "1x60 0",
        },
        {10: ['instance="a", call="take"'], 60: ['instance="a"'], 61: []},
    ),
    "CqsCacheServerOut": Case(
        {
            'cqs_cache_servers{job="cqs", instance="a", state="out"}': "1x20 0",
            'cqs_cache_servers{job="cqs", instance="b", state="out"}': "1x20 0",
            'cqs_cache_servers{job="cqs", instance="a", state="in"}': "1x20 2",
        },
        {10: [], 20: ['job="cqs"'], 21: []},
    ),
    "CqsCacheMemoryHigh": Case(
        {
            'cqs_cache_memory_ratio{server="roomy"}': "0.55x11",
            'cqs_cache_memory_ratio{server="tight", instance="a"}': "0.75x10 0.5",
            'cqs_cache_memory_ratio{server="tight", instance="b"}': "0.75x10 0.5",
        },
        {10: ['server="tight"'], 11: []},
    ),
    "CqsCacheMemoryFull": Case(
        {'cqs_cache_memory_ratio{server="tight"}': "0.75x4", 'cqs_cache_memory_ratio{server="full"}': "0.97x3 0.5"},
        {3: ['server="full"'], 4: []},
    ),
    "CqsServedFromStore": Case(
        {
            'cqs_dirty_shards{instance="both", worker="1"}': "1x10 0x10",
            'cqs_dirty_shards{instance="both", worker="2"}': "1x10 0x10",
            f'cqs_messages_from_store_total{{instance="both", {ORDERS}}}': "0+60x10 600x10",
            'cqs_dirty_shards{instance="dirty"}': "1x10 0x10",
            f'cqs_messages_from_store_total{{instance="filling", {ORDERS}}}': "0+60x10 600x10",
        },
        {10: ['instance="both"', 'instance="dirty"', 'instance="filling"'], 20: []},
    ),
    "CqsRequestsFail": Case(
        {
            'cqs_requests_total{instance="a", code="ok"}': "0+1000x20",
            'cqs_requests_total{instance="a", code="ServiceUnavailable"}': "0+20x10 200x10",
            'cqs_requests_total{instance="b", code="ok"}': "0+1000x20",
            'cqs_requests_total{instance="b", code="ServiceUnavailable"}': "0+5x20",
            'cqs_requests_total{instance="b", code="QueueDoesNotExist"}': "0+500x20",
        },
        {10: ['instance="a"'], 20: []},
    ),
    "CqsCallsShed": Case(
        {
            'cqs_requests_total{instance="lasting"}': "0+1000x40",
            'cqs_calls_shed_total{instance="lasting", worker="1"}': "0+8x30 240x10",
            'cqs_calls_shed_total{instance="lasting", worker="2"}': "0+8x30 240x10",
            'cqs_requests_total{instance="rare"}': "0+1000x40",
            'cqs_calls_shed_total{instance="rare"}': "0+8x40",
            'cqs_requests_total{instance="burst"}': "0+1000x40",
            'cqs_calls_shed_total{instance="burst"}': "0x26 900x13",
        },
        {30: ['instance="lasting"'], 40: []},
    ),
    "CqsEventLoopLate": Case(build_slow_calls("cqs_event_loop_lag_seconds", "0.1"), {20: ['instance="slow"'], 30: []}),
    "CqsFilesNearLimit": Case(
        {'process_open_fds{instance="a"}': "900x10 700", 'process_max_fds{instance="a"}': "1000x11"},
        {10: ['instance="a"'], 11: []},
    ),
    "CqsQueueStalled": Case(
        {
            f'cqs_stalled_seconds{{{ORDERS}, instance="a"}}': "30+60x60 stale",
            f'cqs_stalled_seconds{{{ORDERS}, instance="b"}}': "30+60x60 stale",
        },
        {0: [], 1: [ORDERS], 60: [ORDERS], 61: []},
    ),
    "CqsNobodyPolls": Case(
        {f'cqs_unpolled_seconds{{{ORDERS}, instance="{node}"}}': "_ 180+60x4 stale" for node in "ab"},
        {0: [], 1: [ORDERS], 5: [ORDERS], 6: []},
    ),
    "CqsConsumerNeverDeletes": Case(
        {f'cqs_consumers_not_deleting{{{ORDERS}, instance="{node}"}}': "_ 1x4 stale" for node in "ab"},
        {0: [], 1: [ORDERS], 5: [ORDERS], 6: []},
    ),
    "CqsConsumersFail": Case(FAILING, {0: [], 1: [ORDERS], 20: [ORDERS], 21: []}),
    "CqsGroupsBlocked": Case(FAILING, {4: [], 5: [FIFO], 14: [FIFO], 15: []}),
    "CqsMessagesDamaged": Case(
        {
            f'cqs_messages_damaged{{{ORDERS}, instance="a"}}': "1x60 stale",
            f'cqs_messages_damaged{{{ORDERS}, instance="b"}}': "2x60 stale",
        },
        {0: [], 1: [ORDERS], 60: [ORDERS], 61: []},
    ),
    "CqsOldestMessageNearRetention": Case(
        {
            **OLD_ARCHIVE,
            f"cqs_oldest_message_age_seconds{{{ORDERS}}}": "0+60x60 0",
            f"cqs_retention_seconds{{{ORDERS}}}": "3600x61",
        },
        {48: [], 60: [ORDERS], 61: []},
    ),
    "CqsMessagesExpired": Case(
        {
            **OLD_ARCHIVE,
            f'cqs_messages_expired_total{{{ORDERS}, instance="a"}}': "0x4 3x20",
            f'cqs_messages_expired_total{{{ORDERS}, instance="b"}}': "0x4 1x20",
        },
        {4: [], 5: [ORDERS], 25: []},
    ),
    "CqsPauseForgotten": Case(
        {
            f"cqs_oldest_message_age_seconds{{{ORDERS}}}": "0+60x20",
            f"cqs_retention_seconds{{{ORDERS}}}": "1200x20",
            f"cqs_queue_paused{{{ORDERS}}}": "1x15 0x4",
        },
        {10: [], 11: [ORDERS], 16: []},
    ),
    "CqsOldestMessageOld": Case(
        {
            **OLD_ARCHIVE,
            f"cqs_oldest_message_age_seconds{{{PAUSED}}}": "0+60x81",
            f"cqs_queue_paused{{{PAUSED}}}": "1x81",
            f"cqs_oldest_message_age_seconds{{{ORDERS}}}": "0+60x80 0",
            f"cqs_oldest_message_age_seconds{{{DEAD}}}": "0+60x81",
            f"cqs_dead_letter_queue{{{DEAD}}}": "1x81",
        },
        {60: [], 80: [ORDERS], 81: []},
    ),
    "CqsBacklogGrows": Case(
        {
            f"cqs_messages_visible{{{PAUSED}}}": "0+100x50",
            f"cqs_messages_sent_total{{{PAUSED}}}": "0+100x50",
            f"cqs_messages_deleted_total{{{PAUSED}}}": "0x50",
            f"cqs_queue_paused{{{PAUSED}}}": "1x50",
            f"cqs_messages_visible{{{ORDERS}}}": "0+50x30 1500x20",
            f"cqs_messages_sent_total{{{ORDERS}}}": "0+100x50",
            f"cqs_messages_deleted_total{{{ORDERS}}}": "0+50x30 1600+100x20",
        },
        {10: [], 30: [ORDERS], 50: []},
    ),
    "CqsInFlightNearLimit": Case(
        {
            f"cqs_messages_in_flight{{{ORDERS}}}": "100000x10 90000",
            'cqs_messages_in_flight{account="1", queue="wide"}': "100000x11",
            'cqs_queue_held_back{account="1", queue="wide", limit="concurrency"}': "0x11",
        },
        {10: [ORDERS], 11: []},
    ),
    "CqsShardsAtCap": Case(
        {
            f'cqs_shards_at_cap{{instance="a", {ORDERS}}}': "1x15 0",
            f'cqs_shards_at_cap{{instance="b", {ORDERS}}}': "1x15 0",
            'cqs_shards_at_cap{instance="a", account="1", queue="burst"}': "0x9 1x6",
        },
        {15: [ORDERS], 16: []},
    ),
    "CqsShardsNeedServers": Case({f"cqs_shards_need_servers{{{ORDERS}}}": "1x15 0"}, {5: [], 15: [ORDERS], 16: []}),
    "CqsDeadLetters": Case(
        {
            f"cqs_messages_visible{{{ORDERS}}}": "5x61",
            f"cqs_messages_visible{{{DEAD}}}": "5x60 0",
            f"cqs_dead_letter_queue{{{DEAD}}}": "1x61",
        },
        {60: [DEAD], 61: []},
    ),
    "CqsQueueFull": Case(
        {
            f"cqs_messages_refused_total{{{ORDERS}}}": "0x5 1x30",
            'cqs_messages_refused_total{account="1", queue="roomy"}': "0x36",
        },
        {5: [], 7: [ORDERS], 20: []},
    ),
    "CqsDeadLettersGrow": Case(
        {
            f"cqs_messages_dead_lettered_total{{{ORDERS}}}": "0+2x10 20x10",
            'cqs_messages_dead_lettered_total{account="1", queue="rare"}': "0+0.5x20",
        },
        {10: [ORDERS], 20: []},
    ),
    "CqsTopicDropsCopies": Case(
        {
            'cqs_topic_copies_total{account="1", topic="often", outcome="dropped", worker="1"}': "0+1x30 30x20",
            'cqs_topic_copies_total{account="1", topic="often", outcome="dropped", worker="2"}': "0+1x30 30x20",
            'cqs_topic_copies_total{account="1", topic="new", outcome="kept"}': "_x25 1x99",
            'cqs_topic_kept_copies{account="1", topic="new", instance="a"}': "_x25 1x34 stale",
            'cqs_topic_kept_copies{account="1", topic="new", instance="b"}': "_x61 1x29 stale",
            'cqs_topic_copies_total{account="1", topic="mended", outcome="dropped"}': "7x50",
            'cqs_topic_copies_total{account="1", topic="mended", outcome="delivered"}': "0+1x50",
        },
        {30: ['account="1", topic="often"', NEW], 50: [NEW], 60: [NEW], 90: [NEW], 95: []},
    ),
    "CqsJournalIncomplete": Case(
        {
            'cqs_journal_missing_events_total{instance="a", worker="1"}': "0+1x10 10x20",
            'cqs_journal_missing_events_total{instance="a", worker="2"}': "0+1x10 10x20",
        },
        {10: ['instance="a"'], 30: []},
    ),
    "CqsMessagesLost": build_rise(
        label_series("cqs_audit_lost", COUNTS) | label_series("cqs_audit_last_loss_seconds", TIMES), 'queue="a"'
    ),
    "CqsMessagesPerhapsLost": build_rise(label_series("cqs_audit_perhaps_ended", COUNTS), 'queue="a"'),
    **{
        name: build_rise(
            label_series("cqs_audit_findings", COUNTS, f'status="violation", kind="{kind}"')
            | label_series("cqs_audit_last_violation_seconds", TIMES)
            | {
                f'cqs_audit_findings{{job="excused", status="explained", kind="{kind}"}}': "0+1x130",
                f'cqs_audit_findings{{job="excused", status="undecided", kind="{kind}"}}': "0+1x130",
                f'{gauge}{{job="excused"}}': "0+1x130",
            }
        )
        for name, kind, gauge in [
            ("CqsMessagesResurrected", "resurrected", "cqs_audit_resurrected"),
            ("CqsFifoViolated", "fifo order", "cqs_audit_fifo_violations"),
        ]
    },
    "CqsGuaranteeViolated": build_rise(
        label_series("cqs_audit_last_violation_seconds", TIMES | {'job="paged already"': "0x9 590x120"})
        | {'cqs_audit_findings{job="paged already", status="violation", kind="fifo two consumers"}': "_x10 1x120"}
    ),
    "CqsJournalUploadLate": Case(
        {
            'cqs_journal_upload_lag_seconds{instance="a", worker="1"}': "0+60x10 0x5",
            'cqs_journal_upload_lag_seconds{instance="a", worker="2"}': "0+60x10 0x5",
            'cqs_journal_upload_lag_seconds{instance="brief"}': "0+60x4 0x11",
        },
        {4: [], 7: ['instance="a"'], 12: []},
    ),
    "CqsAuditGaps": Case(
        {'cqs_audit_recent_gaps{job="a"}': "0 1x9 0x5", 'cqs_audit_recent_gaps{job="filled"}': "0 1x3 0x11"},
        {4: [], 8: ['job="a"'], 12: []},
    ),
    "CqsAuditDown": Case(
        {'up{job="cqs-audit", instance="a"}': "1 0x14 1x4 stale", 'up{job="cqs-audit", instance="b"}': "_x40 1x5"},
        {9: [], 13: ['job="cqs-audit"'], 18: [], 35: ['job="cqs-audit"'], 42: []},
    ),
    "CqsAuditStopped": Case(
        {
            'cqs_audit_accounted_until_seconds{job="stuck"}': "60x19 stale _x4 60x14 2400+60x9",
            'cqs_audit_read_until_seconds{job="stuck"}': "0+60x50",
            'cqs_audit_read_until_seconds{job="no file"}': "0x39 2400+60x9",
            'cqs_audit_accounted_until_seconds{job="ahead"}': "0+60x15 99999x23 2400+60x9",
            'cqs_audit_accounted_until_seconds{job="starting"}': "_x22 0x12 1500+60x15",
            'cqs_audit_accounted_until_seconds{job="running"}': "-720+60x50",
            'cqs_audit_accounted_until_seconds{job="backlog"}': "60x50",
            'cqs_audit_judged_until_seconds{job="backlog"}': "0+60x50",
        },
        {30: [], 34: ['job="stuck"', 'job="no file"', 'job="ahead"'], 41: []},
    ),
}
LONG_CASES = {
    "CqsMessagesLost": Case(
        {
            'cqs_audit_lost{job="two queues", queue="old"}': "1x300",
            'cqs_audit_lost{job="two queues", queue="new"}': "0x199 1x100",
            'cqs_audit_last_loss_seconds{job="two queues"}': "1x199 11990x100",
            'cqs_audit_lost{job="one cleared, one lost"}': "5x189 4x9 5x100",
            'cqs_audit_last_loss_seconds{job="one cleared, one lost"}': "1x199 11990x100",
            'cqs_audit_last_loss_seconds{job="down for hours"}': "0x9 stale _x189 590x100",
            'cqs_audit_lost{job="old record"}': "_x1500 1x30",
            'cqs_audit_last_loss_seconds{job="old record"}': "_x1500 1x30",
        },
        {
            180: [],
            200: ['job="two queues", queue="new"', 'job="one cleared, one lost"', 'job="down for hours"'],
            280: [],
            1_520: [],
        },
        evaluated_every="20m",
    ),
    "CqsAuditGaps": Case(
        {'cqs_audit_recent_gaps{job="never closed"}': "1x199 2x200"},
        {40: ['job="never closed"'], 140: [], 240: ['job="never closed"'], 340: []},
        evaluated_every="20m",
    ),
}


def build_first_scrapes(counter: str, label: str, more: str = "") -> Case:
    """A case with one node for each way in which 100 events can precede a scrape. `label` names the node in alerts."""
    always, long_ago, anew = "1x60", "-9999x60", "-9999x29 1790x30"
    nodes = {  # The counter, when the node was scraped, and when its counters began.
        "first start": ("_x30 100x30", "_x30 1x30", "_x30 1790x30"),
        "long outage": ("0x4 stale _x24 100x30", "1x4 stale _x24 1x30", "-9999x4 stale _x24 1790x30"),
        "reset to the same": ("100x60", always, anew),
        "reset to more": ("95x29 100x30", always, anew),
        "new series": ("_x30 100x30", always, long_ago),
        "new series of an older release": ("_x30 100x30", always, "_"),
        "while not scraped": ("0x4 _x25 100x30", "1x4 _x25 1x30", "-9999x4 _x25 -9999x30"),
        "quiet: new target": ("_x30 100x30", "_x30 1x30", "_x30 -9999x30"),
        "quiet: Prometheus restarted": ("100x4 _x25 100x30", "1x4 _x25 1x30", "-9999x4 _x25 -9999x30"),
        "quiet: missed a scrape": ("100x16 stale 100x42", "1x16 stale 1x42", "-9999x16 stale -9999x42"),
        "quiet: reset to 0": ("100x29 0x30", always, anew),
    }
    if "dead_lettered" in counter:
        del nodes["while not scraped"]  # Nothing says that they were moved within ten minutes.
    series = {}
    for name, (counts, scraped, began) in nodes.items():
        node, own = f'job="cqs", instance="{name}"', "" if label == "instance" else f'{label}="{name}", '
        series[f"{counter}{{{node}, {own}{more}}}"] = counts
        series[f"cqs_build_info{{{node}}}"] = scraped
        series[f"cqs_counters_start_timestamp_seconds{{{node}}}"] = began
    firing = [f'{label}="{name}"' for name in nodes if not name.startswith("quiet")]
    return Case(series, {29: [], 30: firing, 33: firing, 47: [], 60: []})


MORE_CASES = [
    ("CqsMessagesExpired", build_first_scrapes("cqs_messages_expired_total", "queue")),
    ("CqsQueueFull", build_first_scrapes("cqs_messages_refused_total", "queue")),
    ("CqsDeadLettersGrow", build_first_scrapes("cqs_messages_dead_lettered_total", "queue")),
    ("CqsTopicDropsCopies", build_first_scrapes("cqs_topic_copies_total", "topic", 'outcome="dropped"')),
    ("CqsJournalIncomplete", build_first_scrapes("cqs_journal_missing_events_total", "instance")),
    (
        "CqsTakeoversFrequent",
        Case(
            {
                'cqs_takeovers_total{job="read late", instance="a"}': "0x9 57x20",
                'cqs_takeovers_total{job="restored", instance="a"}': "57x9 40x20",
                **{f'cqs_takeovers_total{{job="replaced", instance="{n}"}}': f"_x{n} {n} stale" for n in range(1, 13)},
            },
            {12: ['job="replaced"'], 20: []},
        ),
    ),
    (
        "CqsOldestMessageOld",
        Case(
            {
                f'cqs_{metric}{{queue="{queue}"}}': values
                for queue, own in {
                    "scheduled": ("0x4 7200x40", "500x45", "2x45"),
                    "stuck": ("3000+60x45", "500x45", "2x45"),
                    "behind": ("7200x45", "500x45", "9000x45"),
                }.items()
                for metric, values in zip(
                    ("oldest_message_age_seconds", "messages_delayed", "messages_visible"), own, strict=True
                )
            },
            {21: ['queue="behind"'], 45: ['queue="behind"', 'queue="stuck"']},
        ),
    ),
    # These rules are about trouble that goes on, so it does not matter where a counter begins.
    *(
        (name, Case({series: "_x10 100+100x20", **others}, {9: [], 30: [labels]}))
        for name, series, others, labels in [
            ("CqsStoreErrors", 'cqs_store_errors_total{instance="a"}', {}, 'instance="a"'),
            ("CqsCacheErrors", 'cqs_cache_errors_total{instance="a"}', {}, 'instance="a"'),
            ("CqsServedFromStore", 'cqs_messages_from_store_total{instance="a"}', {}, 'instance="a"'),
            ("CqsRequestsFail", 'cqs_requests_total{instance="a", code="ServiceUnavailable"}', {}, 'instance="a"'),
            (
                "CqsCallsShed",
                'cqs_calls_shed_total{instance="a"}',
                {'cqs_requests_total{instance="a"}': "_x10 100+100x20"},
                'instance="a"',
            ),
        ]
    ),
]
ALL_CASES = [*CASES.items(), *LONG_CASES.items(), *MORE_CASES]


def test_every_alert_has_a_case_in_which_it_fires_and_ends() -> None:
    assert CASES.keys() == {name for name, _ in alerts()}
    for name, case in CASES.items():
        assert any(case.firing.values()) and not case.firing[max(case.firing)], name


@needs("promtool")
@pytest.mark.parametrize("interval", sorted({case.evaluated_every for _, case in ALL_CASES}))
def test_alerts_fire_and_end_as_their_cases_say(tmp_path: Path, interval: str) -> None:
    expressions = dict(alerts())
    tests = [
        ({name, *re.findall(r"Cqs\w+", expressions[name])}, build_test(name, case))
        for name, case in ALL_CASES
        if case.evaluated_every == interval
    ]
    check_rules(tmp_path, tests, interval)
