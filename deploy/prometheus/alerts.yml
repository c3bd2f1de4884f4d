# docs/guides/alerts.md explains each alert and what to do.
#
# increase() misses what a counter had at its first scrape. So a rule for rare events also takes
# - a series that is new, or differs after a gap, on a node that was scraped before, and
# - the whole value of a counter that began within the rule's period.
# Neither holds for old events that a new or restarted Prometheus sees for the first time.
groups:
  - name: cqs
    rules:
      - alert: CqsDown
        expr: >-
          up{job="cqs"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: "Prometheus can't scrape the node: it has stopped or hangs, or the network is broken."
          runbook: docs/guides/alerts.md#cqsdown
      - alert: CqsNoNodes
        expr: >-
          absent(up{job="cqs"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus knows no CQS node"
          description: "All have left service discovery, so no other alert can fire."
          runbook: docs/guides/alerts.md#cqsnonodes
      # The median ignores the extra nodes of a rolling upgrade.
      - alert: CqsNodesVanished
        expr: >-
          max by (job) (quantile_over_time(0.5, cqs_nodes[2h]) - cqs_nodes) >= 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} nodes have vanished"
          description: "Fewer nodes send heartbeats than for most of the last two hours."
          runbook: docs/guides/alerts.md#cqsnodesvanished
      # A database that fails makes both servers stand by, so both still answer a scrape.
      - alert: CqsNoActiveServer
        expr: >-
          max by (job) (cqs_active) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No server of the pair is active"
          description: "Calls wait, and then fail. Most often PostgreSQL is down, or waits for its replica."
          runbook: docs/guides/alerts.md#cqsnoactiveserver
      - alert: CqsNoStandby
        expr: >-
          max by (instance) (cqs_standby_servers == 0 and cqs_active == 1) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "No server stands by for {{ $labels.instance }}"
          description: "If this server fails, nothing is served."
          runbook: docs/guides/alerts.md#cqsnostandby
      # Patroni goes on without one by itself, after a failover.
      - alert: CqsNoSynchronousReplica
        expr: >-
          max by (job) (cqs_synchronous_replica and cqs_active == 1) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The pair's PostgreSQL has no synchronous replica"
          description: "If it fails over now, the last acknowledged messages are lost."
          runbook: docs/guides/alerts.md#cqsnosynchronousreplica
      # The count is stored, so it outlives the servers' series. A server reports 0 until it has read it.
      - alert: CqsTakeoversFrequent
        expr: >-
          max by (job) (cqs_takeovers_total) - min_over_time((max by (job) (cqs_takeovers_total) > 0)[15m:15s]) > 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The pair has changed its active server {{ $value | humanize }} times in 15 minutes"
          description: "Each change delays calls. Servers crash, or their connections to PostgreSQL break."
          runbook: docs/guides/alerts.md#cqstakeoversfrequent
      - alert: CqsDegraded
        expr: >-
          max by (instance, reason) (cqs_trouble) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is degraded"
          description: "{{ $labels.reason }}"
          runbook: docs/guides/alerts.md#cqsdegraded
      - alert: CqsStoreErrors
        expr: >-
          sum by (instance, call) (rate(cqs_store_errors_total[5m])) > 0 or on (instance) max by (instance) (cqs_store_out_of_reach) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Store calls {{ $labels.call }} of {{ $labels.instance }} fail"
          description: "Calls to the store fail; clients get ServiceUnavailable and retry."
          runbook: docs/guides/alerts.md#cqsstoreerrors
      - alert: CqsStoreSaturated
        expr: >-
          max by (instance) (avg_over_time(cqs_store_saturation_ratio[2m])) > 0.3
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "Cassandra is the limit for {{ $labels.instance }}"
          description: "Calls wait for Cassandra, and those that can't be served get status 429."
          runbook: docs/guides/alerts.md#cqsstoresaturated
      - alert: CqsStoreHostsLost
        expr: >-
          max by (instance) (cqs_store_hosts_lost) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} Cassandra hosts are unreachable from {{ $labels.instance }}"
          description: "They may be in any data centre. The console's Nodes page shows which they are."
          runbook: docs/guides/alerts.md#cqsstorehostslost
      - alert: CqsRepairOverdue
        expr: >-
          max by (job) (cqs_repair_age_seconds) > 2 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Cassandra's repair is overdue"
          description: "No complete incremental repair was found in two days. Until the next one, deleted messages take disk space and slow down reads."
          runbook: docs/guides/alerts.md#cqsrepairoverdue
      - alert: CqsRepairUnknown
        expr: >-
          count by (job) (cqs_repair_age_seconds != cqs_repair_age_seconds)
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "The time of Cassandra's last repair is unknown"
          description: "Its records can't be read, so nothing would tell that repairs have stopped."
          runbook: docs/guides/alerts.md#cqsrepairunknown
      - alert: CqsCommitsSlow
        expr: >-
          histogram_quantile(0.99, sum by (le, instance) (rate(cqs_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Commits of {{ $labels.instance }} are slow"
          description: "One commit in a hundred takes more than 0.25 s; sends wait for it."
          runbook: docs/guides/alerts.md#cqscommitsslow
      - alert: CqsDiskSpaceLow
        expr: >-
          cqs_disk_free_bytes < 0.1 * cqs_disk_size_bytes
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is over 90 % full"
          description: "When it is full, sends are refused."
          runbook: docs/guides/alerts.md#cqsdiskspacelow
      - alert: CqsDiskFillsUp
        expr: >-
          cqs_disk_free_bytes < 100 * 1000 * 1000 or (cqs_disk_free_bytes < 0.4 * cqs_disk_size_bytes and predict_linear(cqs_disk_free_bytes[10m], 3600) < 0)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is about to be full"
          description: "Less than 100 MB is left, or it will be full within an hour at this rate. Sends are then refused."
          runbook: docs/guides/alerts.md#cqsdiskfillsup
      - alert: CqsDatabaseFillsUp
        expr: >-
          max by (job) (cqs_database_size_bytes > 0.8 * cqs_database_capacity_bytes or (cqs_database_size_bytes > 0.5 * cqs_database_capacity_bytes and predict_linear(cqs_database_size_bytes[10m], 3600) > cqs_database_capacity_bytes))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The database of {{ $labels.job }} nears its database_capacity"
          description: "When PostgreSQL's disk is full, sends are refused, and FIFO queues may not drain."
          runbook: docs/guides/alerts.md#cqsdatabasefillsup
      - alert: CqsBackupOld
        expr: >-
          cqs_backup_age_seconds > 25 * 3600
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no backup of the last day"
          description: "If its disk is lost, so is everything since the last backup."
          runbook: docs/guides/alerts.md#cqsbackupold
      - alert: CqsCertificateExpires
        expr: >-
          min by (instance) (cqs_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} has less than 14 days left"
          description: "Once it has expired, clients refuse to connect."
          runbook: docs/guides/alerts.md#cqscertificateexpires
      - alert: CqsNamesUnresolved
        expr: >-
          max by (instance) (cqs_unresolved_names) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} can't look up a host that it depends on"
          description: "It would not follow that host to a new address, or find it after a restart."
          runbook: docs/guides/alerts.md#cqsnamesunresolved
      - alert: CqsCacheErrors
        expr: >-
          sum by (instance, call) (rate(cqs_cache_errors_total[1m])) > 0 or on (instance) max by (instance) (cqs_cache_servers_in_trouble) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Cache calls {{ $labels.call }} of {{ $labels.instance }} fail"
          description: "The cache is slow or unreachable. Without it, queues are served from the store, more slowly and less in order."
          runbook: docs/guides/alerts.md#cqscacheerrors
      - alert: CqsCacheServerOut
        expr: >-
          max by (job) (cqs_cache_servers{state="out"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} Redis servers are out"
          description: "The others serve their queues, so clients notice nothing. Repair or remove them in working hours."
          runbook: docs/guides/alerts.md#cqscacheserverout
      - alert: CqsCacheMemoryHigh
        expr: >-
          max by (job, server) (cqs_cache_memory_ratio) >= 0.7
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Redis {{ $labels.server }} is running out of memory"
          description: "From 75 % of maxmemory, fewer messages are cached and large pools refuse sends with a key."
          runbook: docs/guides/alerts.md#cqscachememoryhigh
      - alert: CqsCacheMemoryFull
        expr: >-
          max by (job, server) (cqs_cache_memory_ratio) >= 0.95
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Redis {{ $labels.server }} is nearly full"
          description: "From 97 % of maxmemory, its FIFO queues refuse sends."
          runbook: docs/guides/alerts.md#cqscachememoryfull
      - alert: CqsServedFromStore
        expr: >-
          sum by (instance) (cqs_dirty_shards) > 0 or sum by (instance) (rate(cqs_messages_from_store_total[5m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} serves queues from the store"
          description: "For five minutes the cache of some queues has been unavailable, being filled or under repair."
          runbook: docs/guides/alerts.md#cqsservedfromstore
      - alert: CqsRequestsFail
        expr: >-
          sum by (instance) (rate(cqs_requests_total{code="ServiceUnavailable"}[5m])) > 0.01 * sum by (instance) (rate(cqs_requests_total[5m]))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than 1 % of the calls of {{ $labels.instance }} fail"
          description: "They get ServiceUnavailable, which is never the client's fault."
          runbook: docs/guides/alerts.md#cqsrequestsfail
      - alert: CqsCallsShed
        expr: >-
          sum by (instance) (rate(cqs_calls_shed_total[5m])) > 0.01 * sum by (instance) (rate(cqs_requests_total[5m]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses more than 1 % of its calls"
          description: "They get status 429, or an empty answer if they are receives, because the node or its store is overloaded."
          runbook: docs/guides/alerts.md#cqscallsshed
      - alert: CqsEventLoopLate
        expr: >-
          histogram_quantile(0.99, sum by (le, instance) (rate(cqs_event_loop_lag_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is overloaded"
          description: "The event loop is more than 0.1 s late; every call waits for it."
          runbook: docs/guides/alerts.md#cqseventlooplate
      - alert: CqsFilesNearLimit
        expr: >-
          process_open_fds > 0.8 * process_max_fds
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running out of file descriptors"
          description: "Each connection uses one; at the limit new clients are refused."
          runbook: docs/guides/alerts.md#cqsfilesnearlimit
      - alert: CqsQueueStalled
        expr: >-
          max by (account, queue) (cqs_stalled_seconds) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.queue }} delivers nothing"
          description: "Consumers ask for messages and get none, although it holds some or its store can't be read."
          runbook: docs/guides/alerts.md#cqsqueuestalled
      - alert: CqsMessagesDamaged
        expr: >-
          max by (account, queue) (cqs_messages_damaged) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.queue }} holds {{ $value }} damaged messages"
          description: "They can't be delivered, and in a FIFO queue their groups wait. A disk may be failing."
          runbook: docs/guides/alerts.md#cqsmessagesdamaged
      # The server has already waited for these four to last.
      - alert: CqsNobodyPolls
        expr: >-
          max by (account, queue) (cqs_unpolled_seconds) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Messages wait in {{ $labels.queue }}, and nobody polls"
          description: "The queue has had consumers, but none has asked for messages for at least 3 minutes."
          runbook: docs/guides/alerts.md#cqsnobodypolls
      - alert: CqsConsumerNeverDeletes
        expr: >-
          max by (account, queue) (cqs_consumers_not_deleting) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A consumer of {{ $labels.queue }} receives and never deletes"
          description: "`cqs consumers {{ $labels.queue }}` shows its host and its application."
          runbook: docs/guides/alerts.md#cqsconsumerneverdeletes
      - alert: CqsConsumersFail
        expr: >-
          max by (account, queue) (cqs_messages_failing{queue!~".+[.]fifo"}) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Consumers of {{ $labels.queue }} keep failing"
          description: "For minutes, at least {{ $value }} messages have been redelivered and not deleted."
          runbook: docs/guides/alerts.md#cqsconsumersfail
      - alert: CqsGroupsBlocked
        expr: >-
          max by (account, queue) (cqs_messages_failing{queue=~".+[.]fifo"}) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.queue }} has at least {{ $value }} blocked groups"
          description: "The first message of each is received again and again, and the others wait behind it."
          runbook: docs/guides/alerts.md#cqsgroupsblocked
      - alert: CqsPauseForgotten
        expr: >-
          cqs_oldest_message_age_seconds > 0.5 * cqs_retention_seconds and on (account, queue) cqs_queue_paused == 1
          unless on (account, queue) cqs_archive_queue == 1
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.queue }} is still paused, and its messages will expire"
          description: "The oldest message has reached half of the queue's retention period."
          runbook: docs/guides/alerts.md#cqspauseforgotten
      - alert: CqsOldestMessageNearRetention
        expr: >-
          cqs_oldest_message_age_seconds > 0.8 * cqs_retention_seconds unless on (account, queue) cqs_archive_queue == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Messages of {{ $labels.queue }} will soon expire"
          description: "The oldest message has reached 80 % of the queue's retention period."
          runbook: docs/guides/alerts.md#cqsoldestmessagenearretention
      - alert: CqsMessagesExpired
        expr: >-
          sum by (account, queue) (
          increase(cqs_messages_expired_total{queue!="cqs-workers"}[15m]) > 0
          or (cqs_messages_expired_total{queue!="cqs-workers"} > 0 unless cqs_messages_expired_total{queue!="cqs-workers"} == last_over_time(cqs_messages_expired_total{queue!="cqs-workers"}[1h] offset 15m))
          and on (job, instance, worker) last_over_time(cqs_build_info[1h] offset 15m)
          or cqs_messages_expired_total{queue!="cqs-workers"} > 0 and on (job, instance, worker) time() - cqs_counters_start_timestamp_seconds < 900)
          unless on (account, queue) cqs_archive_queue == 1
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Messages of {{ $labels.queue }} have expired"
          description: "They reached the end of the retention period and were deleted."
          runbook: docs/guides/alerts.md#cqsmessagesexpired
      - alert: CqsQueueFull
        expr: >-
          sum by (account, queue) (
          increase(cqs_messages_refused_total[10m]) > 0
          or (cqs_messages_refused_total > 0 unless cqs_messages_refused_total == last_over_time(cqs_messages_refused_total[1h] offset 10m))
          and on (job, instance, worker) last_over_time(cqs_build_info[1h] offset 10m)
          or cqs_messages_refused_total > 0 and on (job, instance, worker) time() - cqs_counters_start_timestamp_seconds < 600)
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.queue }} is full and refuses sends"
          description: "It has reached its cqs:max-messages in the last ten minutes. Senders got the error OverLimit."
          runbook: docs/guides/alerts.md#cqsqueuefull
      # An age includes a past delay. So where most waiting messages are delayed, it must also rise with the clock.
      - alert: CqsOldestMessageOld
        expr: >-
          cqs_oldest_message_age_seconds > 3600 unless on (account, queue) cqs_dead_letter_queue == 1
          unless on (account, queue) cqs_archive_queue == 1
          unless on (account, queue) cqs_queue_paused == 1
          unless (cqs_messages_delayed > cqs_messages_visible and delta(cqs_oldest_message_age_seconds[10m]) < 0.9 * 600)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The oldest message of {{ $labels.queue }} is over an hour old"
          description: "Consumers fail, hang, do not keep up, or are gone. Adjust the limit to your needs."
          runbook: docs/guides/alerts.md#cqsoldestmessageold
      - alert: CqsBacklogGrows
        expr: >-
          sum by (account, queue) (delta(cqs_messages_visible[15m])) > 100 and sum by (account, queue) (rate(cqs_messages_sent_total[15m])) > 1.1 * sum by (account, queue) (rate(cqs_messages_deleted_total[15m]))
          unless on (account, queue) cqs_queue_paused == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The backlog of {{ $labels.queue }} is growing"
          description: "For 15 minutes more messages have been sent than deleted."
          runbook: docs/guides/alerts.md#cqsbackloggrows
      - alert: CqsInFlightNearLimit
        expr: >-
          cqs_messages_in_flight > 0.8 * 120000
          unless on (account, queue) cqs_queue_held_back{limit="concurrency"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.queue }} is near its limit of messages in flight"
          description: "At 120,000 messages in flight, receives fail with OverLimit."
          runbook: docs/guides/alerts.md#cqsinflightnearlimit
      - alert: CqsShardsAtCap
        expr: >-
          max by (account, queue) (cqs_shards_at_cap) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.queue }} is at its cap of shards"
          description: "Its load needs more shards than the tag cqs:shards allows."
          runbook: docs/guides/alerts.md#cqsshardsatcap
      - alert: CqsShardsNeedServers
        expr: >-
          max by (account, queue) (cqs_shards_need_servers) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More Redis servers would help {{ $labels.queue }}"
          description: "Its load needs more shards than there are Redis servers, so its shards share servers."
          runbook: docs/guides/alerts.md#cqsshardsneedservers
      - alert: CqsDeadLetters
        expr: >-
          cqs_messages_visible > 0 and on (account, queue) cqs_dead_letter_queue == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} messages in the dead-letter queue {{ $labels.queue }}"
          description: "They were received too often, or a subscriber did not take them, and nobody has dealt with them yet."
          runbook: docs/guides/alerts.md#cqsdeadletters
      - alert: CqsDeadLettersGrow
        expr: >-
          sum by (account, queue) (
          (cqs_messages_dead_lettered_total unless cqs_messages_dead_lettered_total < increase(cqs_messages_dead_lettered_total[10m]))
          and on (job, instance, worker) time() - cqs_counters_start_timestamp_seconds < 600
          or (cqs_messages_dead_lettered_total unless last_over_time(cqs_messages_dead_lettered_total[1h] offset 10m))
          and on (job, instance, worker) cqs_build_info offset 10m
          or increase(cqs_messages_dead_lettered_total[10m])) > 10
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.queue }} moves many messages to its dead-letter queue"
          description: "More than ten in ten minutes: a consumer fails for every message, or a bad release is out."
          runbook: docs/guides/alerts.md#cqsdeadlettersgrow
      # The last part holds while copies are kept, also across a change of the node that reports them.
      - alert: CqsTopicDropsCopies
        expr: >-
          sum by (account, topic) (
          increase(cqs_topic_copies_total{outcome=~"kept|dropped"}[15m]) > 0
          or (cqs_topic_copies_total{outcome=~"kept|dropped"} > 0 unless cqs_topic_copies_total{outcome=~"kept|dropped"} == last_over_time(cqs_topic_copies_total{outcome=~"kept|dropped"}[1h] offset 15m))
          and on (job, instance, worker) last_over_time(cqs_build_info[1h] offset 15m)
          or cqs_topic_copies_total{outcome=~"kept|dropped"} > 0 and on (job, instance, worker) time() - cqs_counters_start_timestamp_seconds < 900)
          or max by (account, topic) (max_over_time(cqs_topic_kept_copies[2m])) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.topic }} cannot deliver to a subscription"
          description: "A subscribed queue is gone or refuses messages, or a webhook fails, and no dead-letter queue took them."
          runbook: docs/guides/alerts.md#cqstopicdropscopies
      - alert: CqsJournalIncomplete
        expr: >-
          sum by (instance) (
          increase(cqs_journal_missing_events_total[15m]) > 0
          or (cqs_journal_missing_events_total > 0 unless cqs_journal_missing_events_total == last_over_time(cqs_journal_missing_events_total[1h] offset 15m))
          and on (job, instance, worker) last_over_time(cqs_build_info[1h] offset 15m)
          or cqs_journal_missing_events_total > 0 and on (job, instance, worker) time() - cqs_counters_start_timestamp_seconds < 900)
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Events are missing in the journal of {{ $labels.instance }}"
          description: "Clients are served, but an audit of this period can't prove that nothing was lost."
          runbook: docs/guides/alerts.md#cqsjournalincomplete
      - alert: CqsJournalUploadLate
        expr: >-
          max by (instance) (cqs_journal_upload_lag_seconds) > 120
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "Journal files of {{ $labels.instance }} wait for their upload"
          description: "Clients are served, but the audit does not see these events, and they would be lost with the server's disk."
          runbook: docs/guides/alerts.md#cqsjournaluploadlate
      # These five hold while a gauge is above that of an hour ago, or had no series then; [15m] bridges a restart.
      # Late files can lower a count and so hide its rise. The time of the last loss or violation shows it even then,
      # and keeps a record that is over a day old from paging again.
      - alert: CqsMessagesLost
        expr: >-
          (max by (job, account, queue, uid) (last_over_time(cqs_audit_lost[15m])) > 0
          unless max by (job, account, queue, uid) (last_over_time(cqs_audit_lost[15m])) <= max by (job, account, queue, uid) (last_over_time(cqs_audit_lost[1d] offset 1h))
          or on (job) max by (job) (last_over_time(cqs_audit_last_loss_seconds[15m])) > 0
          unless max by (job) (last_over_time(cqs_audit_last_loss_seconds[15m])) == max by (job) (last_over_time(cqs_audit_last_loss_seconds[1d] offset 1h)))
          unless on (job) time() - max by (job) (last_over_time(cqs_audit_last_loss_seconds[15m])) > 86400
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.queue `A queue` }} has lost messages"
          description: "They were acknowledged and are no longer in the store, and nobody deleted them. The audit lists their ids."
          runbook: docs/guides/alerts.md#cqsmessageslost
      - alert: CqsMessagesPerhapsLost
        expr: >-
          max by (job, account, queue, uid) (last_over_time(cqs_audit_perhaps_ended[15m])) > 0
          unless max by (job, account, queue, uid) (last_over_time(cqs_audit_perhaps_ended[15m])) <= max by (job, account, queue, uid) (last_over_time(cqs_audit_perhaps_ended[1d] offset 1h))
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.queue }} has undecided messages"
          description: "They are no longer in the store. The journals show no end for them, but some events are missing."
          runbook: docs/guides/alerts.md#cqsmessagesperhapslost
      - alert: CqsMessagesResurrected
        expr: >-
          max by (job) (max by (job, kind, cause) (last_over_time(cqs_audit_findings{status="violation", kind="resurrected"}[15m])) > 0
          unless max by (job, kind, cause) (last_over_time(cqs_audit_findings{status="violation", kind="resurrected"}[15m])) <= max by (job, kind, cause) (last_over_time(cqs_audit_findings{status="violation", kind="resurrected"}[1d] offset 1h)))
          unless on (job) time() - max by (job) (last_over_time(cqs_audit_last_violation_seconds[15m])) > 86400
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "A queue has delivered deleted messages"
          description: "They were received again after their deletion had been acknowledged, and no recorded fault explains it."
          runbook: docs/guides/alerts.md#cqsmessagesresurrected
      - alert: CqsFifoViolated
        expr: >-
          max by (job) (max by (job, kind, cause) (last_over_time(cqs_audit_findings{status="violation", kind=~"fifo.*"}[15m])) > 0
          unless max by (job, kind, cause) (last_over_time(cqs_audit_findings{status="violation", kind=~"fifo.*"}[15m])) <= max by (job, kind, cause) (last_over_time(cqs_audit_findings{status="violation", kind=~"fifo.*"}[1d] offset 1h)))
          unless on (job) time() - max by (job) (last_over_time(cqs_audit_last_violation_seconds[15m])) > 86400
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "A FIFO queue has broken its order"
          description: "Messages of one group were delivered out of order, or to two consumers at once, and no recorded fault explains it."
          runbook: docs/guides/alerts.md#cqsfifoviolated
      # Must follow the two rules that it names.
      - alert: CqsGuaranteeViolated
        expr: >-
          max by (job) (last_over_time(cqs_audit_last_violation_seconds[15m])) > 0
          unless max by (job) (last_over_time(cqs_audit_last_violation_seconds[15m])) == max by (job) (last_over_time(cqs_audit_last_violation_seconds[1d] offset 1h))
          unless on (job) time() - max by (job) (last_over_time(cqs_audit_last_violation_seconds[15m])) > 86400
          unless on (job) ALERTS{alertname=~"CqsMessagesResurrected|CqsFifoViolated"}
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The audit has found a broken guarantee"
          description: "A message was corrupted, delivered too early or otherwise mishandled, and no recorded fault explains it."
          runbook: docs/guides/alerts.md#cqsguaranteeviolated
      # A gap may never close, so this ends two hours after their number last rose.
      - alert: CqsAuditGaps
        expr: >-
          max by (job) (cqs_audit_recent_gaps) > 0
          unless (max by (job) (cqs_audit_recent_gaps) <= min by (job) (min_over_time(cqs_audit_recent_gaps[2h]))
          and on (job) last_over_time(cqs_audit_recent_gaps[1d] offset 2h))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The audit lacks a part of a server's journal"
          description: "It can't prove that nothing was lost in that time. Its figures name the server."
          runbook: docs/guides/alerts.md#cqsauditgaps
      # Also holds, for a day, if the audit has left service discovery.
      - alert: CqsAuditDown
        expr: >-
          max by (job) (last_over_time(up{job="cqs-audit"}[1d])) unless max by (job) (up{job="cqs-audit"}) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The streaming audit is down"
          description: "Prometheus can't scrape it. A loss would go unnoticed."
          runbook: docs/guides/alerts.md#cqsauditdown
      # Before its first batch, the audit has only the second gauge.
      - alert: CqsAuditStopped
        expr: >-
          abs(time() - (max by (job) (last_over_time(cqs_audit_judged_until_seconds[15m]))
          or max by (job) (last_over_time(cqs_audit_accounted_until_seconds[15m]))
          or max by (job) (last_over_time(cqs_audit_read_until_seconds[15m])))) > 900
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The time until which the audit has judged the journal is not advancing"
          description: "The audit has stopped, can't keep up or lacks a server's journal files, or a clock is wrong. A loss would go unnoticed."
          runbook: docs/guides/alerts.md#cqsauditstopped
