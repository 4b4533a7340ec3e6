"""Sends commands over HTTP with an idempotency key."""


def post(api, key, body):
    return api.send("POST /command", body, {"Idempotency-Key": str(key)})


def statuses(response):
    return [each["status"] for each in response.body.get("results", [])] or [response.status]
