"""Prints what SAM's translator makes of a template in JSON, read from standard input. It calls nothing."""

import json
import sys

from samtranslator.parser.parser import Parser
from samtranslator.translator.translator import Translator

template = json.load(sys.stdin)
for resource in template["Resources"].values():
    if resource["Type"] == "AWS::Serverless::Function":
        resource["Properties"]["CodeUri"] = "s3://code/work.zip"  # as `sam package` does
policies = {"AWSLambdaBasicExecutionRole": "arn:aws:iam::aws:policy/service-role/AWSLambdaBasicExecutionRole"}
json.dump(Translator(policies, Parser()).translate(template, {}), sys.stdout)
