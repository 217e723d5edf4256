"""Webhooks and event journal: room events are stored durably, signed, sent in order, and can be read again."""

from palaver.webhooks.webhooks import IsElsewhere as IsElsewhere
from palaver.webhooks.webhooks import WebhookService as WebhookService
