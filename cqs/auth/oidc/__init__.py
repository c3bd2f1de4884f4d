"""Verifies the tokens of OpenID Connect issuers. Only `jose` imports joserfc, and only when it is needed."""
