"""The ways in which a request fails. A false receipt raises `NotProvenError` instead."""

from .results import Receipt


class GatewayError(Exception):
    """A request has failed. `cause` is a word, such as `forbidden`, as in the OpenAPI document."""

    def __init__(self, cause: str, message: str) -> None:
        """Keep the cause for programs, and the message for people."""
        super().__init__(f"{cause}: {message}")
        self.cause, self.message = cause, message


class UnavailableError(GatewayError):
    """The gateway or the cluster did not reply in time. Nothing was changed."""


class OutcomeUnknownError(GatewayError):
    """A write or a call may have taken effect, or may still.

    To settle a call, repeat it with this `idempotency_key` within 24 hours. For a write that is
    None; read the key, or its history.
    """

    def __init__(self, message: str, idempotency_key: str | None = None) -> None:
        """Name the key in the message too, so that a log has it."""
        advice = f"; call again with idempotency_key={idempotency_key!r}" if idempotency_key else ""
        super().__init__("outcome_unknown", message + advice)
        self.idempotency_key = idempotency_key


class ChangedError(GatewayError):
    """The key did not meet the condition of a write, which has changed nothing."""


class RefusedError(GatewayError):
    """The application has refused an input. `reason` has its own words, if it gave any."""

    def __init__(self, message: str, reason: str | None, receipt: Receipt | None) -> None:
        """Keep the receipt of the refusal, which only a call that was sent has."""
        super().__init__("refused", message)
        self.reason, self.receipt = reason, receipt
