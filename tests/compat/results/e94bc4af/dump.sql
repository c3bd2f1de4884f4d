BEGIN TRANSACTION;
CREATE TABLE cqs_completed (
	id TEXT NOT NULL, 
	at_ms BIGINT NOT NULL, 
	PRIMARY KEY (id)
);
CREATE TABLE cqs_outbox (
	id TEXT NOT NULL, 
	pool TEXT NOT NULL, 
	job TEXT NOT NULL, 
	since_ms BIGINT NOT NULL, 
	next_ms BIGINT NOT NULL, 
	attempts INTEGER NOT NULL, 
	error TEXT NOT NULL, 
	PRIMARY KEY (id)
);
CREATE TABLE cqs_results (
	id TEXT NOT NULL, 
	task TEXT NOT NULL, 
	zone TEXT NOT NULL, 
	arguments TEXT NOT NULL, 
	status TEXT NOT NULL, 
	attempt INTEGER NOT NULL, 
	worker TEXT NOT NULL, 
	value TEXT, 
	errors TEXT NOT NULL, 
	enqueued_ms BIGINT NOT NULL, 
	started_ms BIGINT, 
	attempted_ms BIGINT, 
	finished_ms BIGINT, 
	"key" TEXT, 
	received_ms BIGINT NOT NULL, 
	expires_ms BIGINT NOT NULL, 
	PRIMARY KEY (id)
);
INSERT INTO "cqs_results" VALUES('68b32aa2-1cc0-8000-8003-f71432fc419b','note','acme/17','{"text":"thé"}','succeeded',1,'web-1:17','["thé"]','',1798730057852,1798730058030,1798730058030,1798730059652,NULL,1798730058021,4952330059652);
INSERT INTO "cqs_results" VALUES('68b32aa2-28c0-8000-8003-f71432fc419b','note','acme/17','{"text":"failed"}','failed',1,'web-1:17',NULL,'{"reason":"PermanentError: grün","traceback":"Traceback (most recent call last):\n  File \"runner.py\", line 98, in _run_handler\n    await self._call(attempt, limit)\n  File \"runner.py\", line 136, in _call\n    raise error\n  File \"threads.py\", line 87, in _call\n    context.run(function)\n  File \"runner.py\", line 135, in <lambda>\n    elif (error := await self._threads.start(lambda: self._call_plain(attempt, limit))) is not None:\n                                                     ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"runner.py\", line 143, in _call_plain\n    attempt.value = attempt.handler.call(attempt.job, attempt.arguments, limit or _NO_LIMIT)\n                    ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"handler.py\", line 164, in call\n    returned = self._arguments.call(self.function, arguments)\n               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"arguments.py\", line 92, in call\n    return function(**decoded)\n           ^^^^^^^^^^^^^^^^^^^\n  File \"result_sample.py\", line 49, in note\n    raise error(\"grün\")\ncqs.consumer.job.PermanentError: grün\n","exception":"cqs.consumer.job.PermanentError"}
',1798730057896,1798730058031,1798730058031,1798730059646,NULL,1798730058021,4952330059646);
INSERT INTO "cqs_results" VALUES('68b32aa2-2f00-8000-8003-f71432fc419b','note','acme/17','{"text":"retried"}','waiting',1,'web-1:17',NULL,'{"reason":"KeyError: ''grün''","traceback":"Traceback (most recent call last):\n  File \"runner.py\", line 98, in _run_handler\n    await self._call(attempt, limit)\n  File \"runner.py\", line 136, in _call\n    raise error\n  File \"threads.py\", line 87, in _call\n    context.run(function)\n  File \"runner.py\", line 135, in <lambda>\n    elif (error := await self._threads.start(lambda: self._call_plain(attempt, limit))) is not None:\n                                                     ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"runner.py\", line 143, in _call_plain\n    attempt.value = attempt.handler.call(attempt.job, attempt.arguments, limit or _NO_LIMIT)\n                    ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"handler.py\", line 164, in call\n    returned = self._arguments.call(self.function, arguments)\n               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"arguments.py\", line 92, in call\n    return function(**decoded)\n           ^^^^^^^^^^^^^^^^^^^\n  File \"result_sample.py\", line 49, in note\n    raise error(\"grün\")\nKeyError: ''grün''\n","exception":"builtins.KeyError"}
',1798730057924,1798730058032,1798730058032,NULL,NULL,1798730058021,4953539661231);
INSERT INTO "cqs_results" VALUES('68b32aa5-8680-8000-8003-f71432fc419b','note','','{"text":"waiting"}','waiting',0,'',NULL,'',1798730061353,NULL,NULL,NULL,'e12b78b8d7976e3825339047d62f27cc',0,4953543261353);
INSERT INTO "cqs_results" VALUES('68b32aa5-8fc0-8000-8003-f71432fc419b','note','','{"text":"cancelled"}','cancelled',0,'',NULL,'',1798730061386,NULL,NULL,1798730061417,'2024808c580ddec634f829c46eb8a175',0,4952330061417);
CREATE INDEX cqs_outbox_next ON cqs_outbox (pool, next_ms);
CREATE INDEX cqs_outbox_since ON cqs_outbox (since_ms);
CREATE INDEX cqs_completed_at ON cqs_completed (at_ms);
CREATE INDEX cqs_results_expires ON cqs_results (expires_ms);
CREATE INDEX cqs_results_key ON cqs_results ("key");
COMMIT;
