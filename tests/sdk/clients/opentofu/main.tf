terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "endpoint" {
  type = string
}

provider "aws" {
  region                  = "eu-west-2"
  skip_metadata_api_check = true
  endpoints {
    sns = var.endpoint
    sqs = var.endpoint
    sts = var.endpoint
    iam = var.endpoint
  }
  default_tags {
    tags = { "managed-by" = "opentofu" }
  }
}

resource "aws_sqs_queue" "dead" {
  name                      = "tofu-dead"
  message_retention_seconds = 1209600
  kms_master_key_id         = "alias/aws/sqs"
}

resource "aws_sqs_queue" "orders" {
  name                       = "tofu-orders"
  delay_seconds              = 5
  receive_wait_time_seconds  = 10
  visibility_timeout_seconds = 120
  tags                       = { team = "shop", "cost centre" = "" }
}

resource "aws_sqs_queue_redrive_policy" "orders" {
  queue_url      = aws_sqs_queue.orders.url
  redrive_policy = jsonencode({ deadLetterTargetArn = aws_sqs_queue.dead.arn, maxReceiveCount = 4 })
}

resource "aws_sqs_queue_redrive_allow_policy" "dead" {
  queue_url            = aws_sqs_queue.dead.url
  redrive_allow_policy = jsonencode({ redrivePermission = "byQueue", sourceQueueArns = [aws_sqs_queue.orders.arn] })
}

resource "aws_sqs_queue" "payments" {
  name                        = "tofu-payments.fifo"
  fifo_queue                  = true
  content_based_deduplication = true
  deduplication_scope         = "messageGroup"
  fifo_throughput_limit       = "perMessageGroupId"
  sqs_managed_sse_enabled     = false
}

data "aws_iam_policy_document" "payments" {
  statement {
    actions   = ["sqs:SendMessage"]
    resources = [aws_sqs_queue.payments.arn]
    principals {
      type        = "Service"
      identifiers = ["sns.amazonaws.com", "events.amazonaws.com"]
    }
    condition {
      test     = "ArnLike"
      variable = "aws:SourceArn"
      values   = ["arn:aws:sns:eu-west-2:000000000000:*"]
    }
    condition {
      test     = "ForAnyValue:StringLike"
      variable = "aws:SourceOrgPaths"
      values   = ["o-a1b2c3d4e5/*"]
    }
  }
  statement {
    sid         = "OnlyThroughTheEndpoint"
    effect      = "Deny"
    not_actions = ["sqs:Get*", "sqs:List*"]
    not_principals {
      type        = "AWS"
      identifiers = ["arn:aws:iam::000000000000:root"]
    }
    condition {
      test     = "StringNotEqualsIfExists"
      variable = "aws:SourceVpce"
      values   = ["vpce-1a2b3c4d"]
    }
  }
}

resource "aws_sqs_queue_policy" "payments" {
  queue_url = aws_sqs_queue.payments.url
  policy    = data.aws_iam_policy_document.payments.json
}

output "arn" {
  value = aws_sqs_queue.orders.arn
}
