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
INSERT INTO "cqs_results" VALUES('68b537e4-5280-8000-8003-4dd3d7b9783c','note','acme/17','{"text":"thé"}','succeeded',1,'web-1:17','["thé"]','',1798867751244,1798867751277,1798867751277,1798867751565,NULL,1798867751276,4952467751565);
INSERT INTO "cqs_results" VALUES('68b537e4-5440-8000-8003-4dd3d7b9783c','note','acme/17','{"text":"failed"}','failed',1,'web-1:17',NULL,'{"reason":"PermanentError: grün","traceback":"Traceback (most recent call last):\n  File \"runner.py\", line 107, in _run_handler\n    await self._call(attempt, limit)\n  File \"runner.py\", line 145, in _call\n    raise error\n  File \"threads.py\", line 88, in _call\n    context.run(function)\n  File \"runner.py\", line 144, in <lambda>\n    elif (error := await self._threads.start(lambda: self._call_plain(attempt, limit))) is not None:\n                                                     ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"runner.py\", line 152, in _call_plain\n    attempt.value = attempt.handler.call(attempt.job, attempt.arguments, limit or _NO_LIMIT)\n                    ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"handler.py\", line 174, in call\n    returned = self._arguments.call(self.function, arguments)\n               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"arguments.py\", line 96, in call\n    return function(**decoded)\n           ^^^^^^^^^^^^^^^^^^^\n  File \"result_sample.py\", line 49, in note\n    raise error(\"grün\")\ncqs.consumer.job.PermanentError: grün\n","exception":"cqs.consumer.job.PermanentError"}
',1798867751250,1798867751277,1798867751277,1798867751562,NULL,1798867751276,4952467751562);
INSERT INTO "cqs_results" VALUES('68b537e4-5500-8000-8003-4dd3d7b9783c','note','acme/17','{"text":"retried"}','waiting',1,'web-1:17',NULL,'{"reason":"KeyError: ''grün''","traceback":"Traceback (most recent call last):\n  File \"runner.py\", line 107, in _run_handler\n    await self._call(attempt, limit)\n  File \"runner.py\", line 145, in _call\n    raise error\n  File \"threads.py\", line 88, in _call\n    context.run(function)\n  File \"runner.py\", line 144, in <lambda>\n    elif (error := await self._threads.start(lambda: self._call_plain(attempt, limit))) is not None:\n                                                     ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"runner.py\", line 152, in _call_plain\n    attempt.value = attempt.handler.call(attempt.job, attempt.arguments, limit or _NO_LIMIT)\n                    ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"handler.py\", line 174, in call\n    returned = self._arguments.call(self.function, arguments)\n               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^\n  File \"arguments.py\", line 96, in call\n    return function(**decoded)\n           ^^^^^^^^^^^^^^^^^^^\n  File \"result_sample.py\", line 49, in note\n    raise error(\"grün\")\nKeyError: ''grün''\n","exception":"builtins.KeyError"}
',1798867751253,1798867751278,1798867751278,NULL,NULL,1798867751276,4953677351806);
INSERT INTO "cqs_results" VALUES('68b537e4-e3c0-8000-8003-4dd3d7b9783c','note','','{"text":"waiting"}','waiting',0,'',NULL,'',1798867751825,NULL,NULL,NULL,'e12b78b8d7976e3825339047d62f27cc',0,4953680951825);
INSERT INTO "cqs_results" VALUES('68b537e4-e4c0-8000-8003-4dd3d7b9783c','note','','{"text":"cancelled"}','cancelled',0,'',NULL,'',1798867751828,NULL,NULL,1798867751832,'2024808c580ddec634f829c46eb8a175',0,4952467751832);
CREATE INDEX cqs_outbox_next ON cqs_outbox (pool, next_ms);
CREATE INDEX cqs_outbox_since ON cqs_outbox (since_ms);
CREATE INDEX cqs_completed_at ON cqs_completed (at_ms);
CREATE INDEX cqs_results_expires ON cqs_results (expires_ms);
CREATE INDEX cqs_results_key ON cqs_results ("key");
COMMIT;
