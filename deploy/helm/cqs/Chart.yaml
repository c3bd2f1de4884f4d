apiVersion: v2
name: cqs
description: A queue server for Amazon SQS and SNS clients, as one server, a pair on PostgreSQL, or a cluster.
type: application
# Both are the version of the Python package.
version: 0.10.0
appVersion: "0.10.0"
kubeVersion: ">=1.27.0-0"
