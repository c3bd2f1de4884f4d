#!/bin/sh
# Repairs the token ranges that one Cassandra node owns.
#
#   sh cqs-repair.sh KEYSPACE nodetool [OPTIONS OF NODETOOL]
#
# Only an incremental repair frees the space of deleted messages. But it does not compare repaired tombstones, which a
# replica may discard when they are four hours old. It could then copy a late write of a deleted message to that
# replica. So a full repair goes first, unless Cassandra reports that all the node's ranges were repaired within the
# last three hours. The fourth hour is left for the repair itself.
keyspace=${1:?name the keyspace}
: "${2:?name nodetool and its options}"
shift

# The columns are the keyspace, the table, and the time in milliseconds since which all its ranges were repaired.
if ! "$@" repair_admin summarize-repaired "$keyspace" | awk -F '|' -v now_s="$(date +%s)" '
  $3 ~ /^ *[0-9]+ *$/ { tables++; if (now_s - $3 / 1000 > 3 * 3600) late++ }
  END { exit (late || !tables) }'
then
  echo "No repair of $keyspace is known from the last three hours, so a full repair goes first."
  "$@" repair --full --partitioner-range "$keyspace" || exit
fi
"$@" repair --partitioner-range "$keyspace"
