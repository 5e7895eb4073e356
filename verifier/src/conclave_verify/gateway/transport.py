"""Sends a request to the gateway until it gets a final response."""

import logging
import socket
import ssl
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import override
from urllib.parse import urlencode

import urllib3
from urllib3.connection import HTTPConnection
from urllib3.exceptions import ConnectTimeoutError, HTTPError

from .errors import GatewayError, OutcomeUnknownError, UnavailableError
from .results import Json, loads

type Query = Mapping[str, str | bytes | Sequence[str] | None]

_LOG = logging.getLogger("conclave_verify.gateway")
_CONNECTIONS_KEPT = 64
_PAUSE_MIN_S, _PAUSE_MAX_S = 0.05, 1.0
# The gateway replies within its own timeout, and a quiet stream gets a comment every ten seconds.
_TIMEOUT = urllib3.Timeout(connect=10, read=60)


@dataclass(frozen=True)
class Response:
    """A final response. If `was_uncertain`, an earlier attempt may have taken effect."""

    status: int
    json: Json
    etag: str | None
    was_uncertain: bool

    def error(self) -> GatewayError:
        """Return the error that the body describes."""
        return GatewayError(self.json["error"], self.json["message"])

    def result(self) -> Json:
        """Return the body, or raise the error that it describes."""
        if self.status != 200:
            raise self.error()
        return self.json


class Attempts:
    """The failures of one request. `may_have_run` says whether one of them may have reached it."""

    def __init__(self, patience_s: float) -> None:
        """Begin to count the time."""
        self._patience_s, self.may_have_run = patience_s, False
        self.restart()

    def restart(self) -> None:
        """Count the time from now, because a stream has made progress."""
        self._deadline, self._pause_s = time.monotonic() + self._patience_s, _PAUSE_MIN_S
        self._logged = ""

    def failed(self, why: str, *, may_have_run: bool = False) -> None:
        """Wait before the next attempt, or raise the error if the time is up."""
        self.may_have_run |= may_have_run
        if time.monotonic() + self._pause_s > self._deadline:
            raise (
                OutcomeUnknownError(why)
                if self.may_have_run
                else UnavailableError("unavailable", why)
            )
        if why != self._logged:
            _LOG.warning("trying again: %s", why)
        time.sleep(self._pause_s)
        self._logged, self._pause_s = why, min(2 * self._pause_s, _PAUSE_MAX_S)


class _UnixConnection(HTTPConnection):
    """A connection to the socket with this `path`."""

    def __init__(self, *, path: str, **options: Json) -> None:
        super().__init__(**options)
        self._path = path

    @override
    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        try:
            self.sock.connect(self._path)
        except OSError as error:
            raise urllib3.exceptions.NewConnectionError(self, str(error)) from error


class Transport:
    """The connections to one gateway. Several threads may share them."""

    def __init__(
        self, url: str, patience_s: float, tls: ssl.SSLContext | None, cluster: bytes | None
    ) -> None:
        """Check the URL. A gateway of another cluster than this one refuses each request."""
        self._headers = {"Conclave-Cluster": cluster.hex()} if cluster else {}
        self._url, self.patience_s = url, patience_s
        options: dict[str, Json] = {
            "maxsize": _CONNECTIONS_KEPT,
            "timeout": _TIMEOUT,
            "retries": False,
        }
        if url.startswith("unix://"):
            self._pool = urllib3.HTTPConnectionPool(
                "localhost", path=url.removeprefix("unix://"), **options
            )
            self._pool.ConnectionCls = _UnixConnection
            base = ""
        elif url.startswith(("http://", "https://")):
            if url.startswith("https://"):
                options["ssl_context"] = tls
            self._pool = urllib3.connection_from_url(url, **options)
            base = urllib3.util.parse_url(url).path or ""
        else:
            raise ValueError(f"{url!r} does not begin with http://, https:// or unix://")
        self._base = base.rstrip("/").removesuffix("/conclave/v1") + "/conclave/v1/"

    def close(self) -> None:
        """Close the idle connections."""
        self._pool.close()

    def send(
        self,
        method: str,
        path: str,
        query: Query,
        body: bytes | None = None,
        *,
        headers: Mapping[str, str] | None = None,
        may_repeat: Callable[[], bool] = lambda: True,
    ) -> Response:
        """Send a request. A write has the `headers` that make it run once.

        After an attempt that may have run, it goes on only if `may_repeat` says so.
        """
        attempts, target = Attempts(self.patience_s), self._target(path, query)
        writes, headers = bool(headers) and method != "GET", {**self._headers, **(headers or {})}
        while True:
            if attempts.may_have_run and not may_repeat():
                raise OutcomeUnknownError(
                    "a response was lost, and the key may have been deleted since"
                )
            try:
                raw = self._pool.urlopen(method, target, body, headers, redirect=False)
            except (HTTPError, OSError) as error:
                was_sent = not isinstance(error, ConnectTimeoutError)
                attempts.failed(self._words(error), may_have_run=writes and was_sent)
                continue
            if response := self._final(raw, attempts, writes=writes):
                return response

    def lines(self, path: str, query: Query, attempts: Attempts) -> Iterator[bytes]:
        """Yield the whole lines of one response. A caller that reads them all has to try again."""
        try:
            target = self._target(path, query)
            raw = self._pool.urlopen(
                "GET", target, None, self._headers, redirect=False, preload_content=False
            )
            try:
                if raw.status == 200:
                    yield from (line for line in raw if line.endswith(b"\n"))
                    attempts.failed("the gateway has ended the stream of events")
                elif response := self._final(raw, attempts, writes=False):
                    raise response.error()
            finally:
                raw.close()
        except (HTTPError, OSError) as error:
            attempts.failed(self._words(error))

    def _target(self, path: str, query: Query) -> str:
        given = {name: value for name, value in query.items() if value is not None}
        return f"{self._base}{path}?{urlencode(given, doseq=True)}"

    def _words(self, error: Exception) -> str:
        return f"the gateway at {self._url} does not reply ({error.__context__ or error})"

    def _final(
        self, raw: urllib3.BaseHTTPResponse, attempts: Attempts, *, writes: bool
    ) -> Response | None:
        try:
            body = loads(raw.data)
        except ValueError:
            body = None
        match raw.status, body:
            case (429 | 503 | 504, {"error": str(), "message": str(why)}):
                attempts.failed(why, may_have_run=writes and raw.status == 504)
            case (200, dict() | list()) | (304, _) | (_, {"error": str(), "message": str()}):
                return Response(raw.status, body, raw.headers.get("etag"), attempts.may_have_run)
            case (status, _) if status == 429 or status >= 500:
                # A proxy does not know whether the gateway behind it has got the request.
                attempts.failed(f"{self._url} responds with status {status}", may_have_run=writes)
            case _:
                why = f"{self._url} responds with status {raw.status}, and not as a gateway does"
                raise (
                    OutcomeUnknownError(why)
                    if attempts.may_have_run
                    else GatewayError("not_a_gateway", why)
                )
        return None
