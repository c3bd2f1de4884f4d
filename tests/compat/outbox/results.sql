-- The first format of the table of results. Never change this file: add another.
CREATE TABLE cqs_results (id TEXT NOT NULL PRIMARY KEY, task TEXT NOT NULL, zone TEXT NOT NULL, arguments TEXT NOT NULL,
    status TEXT NOT NULL, attempt INTEGER NOT NULL, worker TEXT NOT NULL, value TEXT, errors TEXT NOT NULL,
    enqueued_ms BIGINT NOT NULL, started_ms BIGINT, attempted_ms BIGINT, finished_ms BIGINT, key TEXT,
    received_ms BIGINT NOT NULL, expires_ms BIGINT NOT NULL);
CREATE INDEX cqs_results_key ON cqs_results (key);
CREATE INDEX cqs_results_expires ON cqs_results (expires_ms);
INSERT INTO cqs_results VALUES
    ('kept', 'note', 'acme/17', '{"a":1}', 'succeeded', 2, 'web-1:17', '["thé"]',
     '{"reason":"KeyError: 1","traceback":"","exception":"builtins.KeyError"}
', 1700000000000, 1700000001000, 1700000002000, 1700000003000, NULL, 1700000002000, 4000000000000),
    ('expired', 'note', '', '{}', 'failed', 1, 'web-1:17', NULL, '',
     1700000000000, 1700000001000, 1700000001000, 1700000002000, NULL, 1700000001000, 1700604802000);
