-- The first format of the outbox's tables. Never change this file: add another.
CREATE TABLE cqs_outbox (id TEXT NOT NULL PRIMARY KEY, pool TEXT NOT NULL, job TEXT NOT NULL, since_ms BIGINT NOT NULL,
    next_ms BIGINT NOT NULL, attempts INTEGER NOT NULL, error TEXT NOT NULL);
CREATE INDEX cqs_outbox_next ON cqs_outbox (pool, next_ms);
CREATE INDEX cqs_outbox_since ON cqs_outbox (since_ms);
CREATE TABLE cqs_completed (id TEXT NOT NULL PRIMARY KEY, at_ms BIGINT NOT NULL);
CREATE INDEX cqs_completed_at ON cqs_completed (at_ms);
INSERT INTO cqs_outbox VALUES
    ('018bcfe5-6800-7000-8000-000000000001', 'jobs',
     '{"pool":"jobs","task":"note","args":{"text":"thé"},"zone":"acme/17","priority":2,"key":"k","key_until":"started","at_ms":1700000001000,"headers":{"user":"ada"},"trace":{"tracestate":"a=b"},"id":"018bcfe5-6800-7000-8000-000000000001","expires_ms":4000000000000}',
     1700000000000, 1700000000000, 0, ''),
    ('018bcfe5-6800-7000-8000-000000000002', 'jobs',
     '{"pool":"jobs","task":"note","args":{"text":"done"},"id":"018bcfe5-6800-7000-8000-000000000002"}',
     1700000000000, 1700000015000, 1, '');
INSERT INTO cqs_completed VALUES ('018bcfe5-6800-7000-8000-000000000002', 1700000000100);
