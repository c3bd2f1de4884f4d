variable "is_filtered" {
  type    = bool
  default = true
}

variable "receiver" {
  type = string
}

resource "aws_sns_topic" "events" {
  name              = "tofu-events"
  display_name      = "Events"
  signature_version = 2
  tags              = var.is_filtered ? { team = "shop", "cost centre" = "" } : { team = "sales" }
}

data "aws_iam_policy_document" "events" {
  statement {
    sid       = "PartnerPublishes"
    actions   = ["SNS:Publish"]
    resources = [aws_sns_topic.events.arn]
    principals {
      type        = "AWS"
      identifiers = ["arn:aws:iam::111122223333:root"]
    }
  }
}

resource "aws_sns_topic_policy" "events" {
  arn    = aws_sns_topic.events.arn
  policy = data.aws_iam_policy_document.events.json
}

resource "aws_sqs_queue" "listener" {
  for_each = toset(["by-attribute", "by-body"])
  name     = "tofu-${each.key}"
}

resource "aws_sns_topic_subscription" "by_attribute" {
  topic_arn            = aws_sns_topic.events.arn
  protocol             = "sqs"
  endpoint             = aws_sqs_queue.listener["by-attribute"].arn
  raw_message_delivery = true
  filter_policy        = var.is_filtered ? jsonencode({ kind = [{ prefix = "order." }] }) : null
  redrive_policy       = jsonencode({ deadLetterTargetArn = aws_sqs_queue.dead.arn })
}

resource "aws_sns_topic_subscription" "by_body" {
  topic_arn           = aws_sns_topic.events.arn
  protocol            = "sqs"
  endpoint            = aws_sqs_queue.listener["by-body"].arn
  filter_policy_scope = var.is_filtered ? "MessageBody" : null
  filter_policy       = var.is_filtered ? jsonencode({ order = { total = [{ numeric = [">", 100] }] } }) : null
}

resource "aws_sns_topic" "alerts" {
  name = "tofu-alerts"
  delivery_policy = jsonencode({
    http = {
      defaultHealthyRetryPolicy = {
        minDelayTarget     = 20
        maxDelayTarget     = 20
        numRetries         = 3
        numMaxDelayRetries = 0
        numNoDelayRetries  = 0
        numMinDelayRetries = 0
        backoffFunction    = "linear"
      }
      disableSubscriptionOverrides = false
      defaultThrottlePolicy        = { maxReceivesPerSecond = 1 }
    }
  })
}

resource "aws_sns_topic_subscription" "webhook" {
  topic_arn              = aws_sns_topic.alerts.arn
  protocol               = "http"
  endpoint               = "${replace(var.receiver, "http://", "http://tea:sesame@")}/alerts"
  endpoint_auto_confirms = true
  delivery_policy        = jsonencode({ healthyRetryPolicy = { minDelayTarget = 1, maxDelayTarget = 60, numRetries = 5 } })
  redrive_policy         = jsonencode({ deadLetterTargetArn = aws_sqs_queue.dead.arn })
}

resource "aws_sns_topic_subscription" "mail" {
  topic_arn = aws_sns_topic.alerts.arn
  protocol  = "email"
  endpoint  = "alerts@example.invalid"
}

resource "aws_sns_topic" "payments" {
  name                        = "tofu-payments.fifo"
  fifo_topic                  = true
  content_based_deduplication = true
  fifo_throughput_scope       = "MessageGroup"
}

resource "aws_sns_topic_subscription" "payments" {
  topic_arn = aws_sns_topic.payments.arn
  protocol  = "sqs"
  endpoint  = aws_sqs_queue.payments.arn
}
