"""The event journal: what happened to every message, as lines of JSON in files that Spark reads (`cqs.events`). A
separate process, the recorder, writes the files. The journal of one start of a server is called an incarnation.

    event loop              shared memory       recorder process
    ──────────              ─────────────       ────────────────
    Journal ──► Buffer ───► Spool ────────────► Recorder: text, number, checksum
                                                            │
                                                            ▼
                                    NODE.START.INCARNATION.FILE.jsonl.open
                                                            │ full or old enough: closing line
                                                            ▼
                                    ….jsonl.gz     (durable, then renamed)

An event is in the spool before its request is answered, and an intent before its write to the store. The spool outlives
both processes, so a kill loses neither. A reboot does, and detectably so: that file has no closing line.

No request ever waits for the journal or fails because of it. Events that do not fit into the buffer, or are lost to a
full disk, are counted, and the count becomes a line. Numbers are assigned when a line is written, so any gap in them
means lost events.

journal.py, values.py, buffer.py and recorder_process.py are the server's part; recording.py, recorder.py, recovery.py,
lines.py, writer.py and files.py the recorder's. They share spool.py and records.py, and reader.py parses the files.
With `journal_url`, uploader.py runs another process, uploading.py, which copies finished files to archive.py. This
module imports nothing: the recorder's process needs only its own part.
"""
