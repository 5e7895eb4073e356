"""The gateway's JSON routes, the Python client and the invoices' back end.

client.py GENESIS ACME INITECH UMBRELLA, where the last three are the URLs of gateways.
"""

import json
import logging
import re
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import urllib3

from conclave_verify import Genesis, NotProvenError, verify_receipt
from conclave_verify.gateway import (
    ChangedError,
    Gateway,
    GatewayError,
    OutcomeUnknownError,
    RefusedError,
    Secret,
    UnavailableError,
)

GENESIS, *URLS = sys.argv[1:]
ROOT = Path(__file__).resolve().parents[2]
acme, initech, umbrella = (Gateway(url, GENESIS) for url in URLS)
logging.disable()


def http(method, path, body=None, headers=None, url=URLS[0]):
    """Send one request to a gateway."""
    return urllib3.request(method, f"{url}/conclave/v1/{path}", body=body, headers=headers)


def bid(number, rate, client=initech):
    """Have initech bid on an invoice."""
    secret = Secret("rate", about=f"acme/{number}", sealed_for="acme")
    return client.call("invoices", {"bid": {"id": f"acme/{number}", "rate": rate}}, secret=secret)


def row(number):
    """Read an invoice."""
    return json.loads(acme.get(f"invoices/inv/rows/acme/{number}").value)


class Routes(unittest.TestCase):
    def test_a_condition_lets_a_write_take_effect_once(self):
        path, body = "entry?key=open/a+b%2B", '{"value": "é"}'.encode()
        self.assertEqual(http("GET", path).json()["error"], "unknown_key")
        self.assertEqual(http("PUT", path, body, {"If-Match": "*"}).status, 412)
        first, again = (http("PUT", path, body, {"If-None-Match": "*"}) for _ in range(2))
        tag = first.headers["etag"]
        self.assertEqual((first.status, again.status, again.headers["etag"]), (200, 412, tag))
        found = {"etag": tag, "key": "open/a b+", "value": "é", "version": 1}
        self.assertEqual(http("GET", path).json(), found)
        self.assertEqual(http("GET", path, headers={"If-None-Match": tag}).status, 304)
        statuses = [http("PUT", path, body, {"If-Match": tag}).status for _ in range(2)]
        self.assertEqual(statuses, [200, 412])
        self.assertEqual(http("DELETE", path, headers={"If-Match": tag}).status, 412)
        self.assertEqual([http("DELETE", path).json()["deleted"] for _ in range(2)], [True, False])
        http("PUT", path, body)
        self.assertEqual(http("PUT", path, body, {"If-Match": tag}).status, 412)

    def test_a_mistaken_write_changes_nothing_and_repeats_no_value(self):
        for key, body, headers, words in [
            ("open/m", '{"value": 98765}', {}, "with a string"),
            ("open/m", "98765", {}, "with a string"),
            ("open/m", '{"value": "98765", "if_match": "1"}', {}, "with a string"),
            ("open/m", '{"value": "98765"}', {"If-Match": ""}, "ETag"),
            ("open/m", '{"value": "98765"}', {"Idempotency-Key": "k"}, "If-Match"),
            ("open/m&sealed_for=initech", '{"value": "98765"}', {}, "seal"),
            ("acme/initec/m", '{"value": "98765"}', {}, "seal"),
        ]:
            response = http("PUT", f"entry?key={key}", body, headers)
            self.assertEqual(response.status, 400, body)
            self.assertIn(words, response.json()["message"])
            self.assertNotIn(b"98765", response.data)
        self.assertIsNone(acme.get("open/m"))
        self.assertEqual(http("POST", "entry?key=a").headers["allow"], "GET, PUT, DELETE")

    def test_secret_fields_are_opened_only_on_request_and_for_no_web_page(self):
        bid(1, 7654321)
        events = "applications/invoices/events?follow=false&last=1"
        query = "applications/invoices/query", '{"list": {"status": "accepted"}}'
        for url, is_reader in zip(URLS, [True, True, False], strict=True):
            opened = [
                http("GET", events + "&open=true", url=url),
                http("POST", query[0] + "?open=true", query[1], url=url),
            ]
            self.assertEqual([b'"$opened":7654321' in it.data for it in opened], [is_reader] * 2)
        self.assertNotIn(b"$opened", http("GET", events).data + http("POST", *query).data)
        from_page = http("GET", events + "&open=true", headers={"Origin": "https://a.example"})
        self.assertEqual(from_page.status, 403)

    def test_a_receipt_discloses_a_value_or_an_input(self):
        genesis = Genesis.parse(Path(GENESIS).read_bytes())
        position = http("PUT", "entry?key=acme/initech/d", '{"value": "5"}').json()["position"]
        path = f"receipts/{position}?disclose=true&key=acme/initech/"
        self.assertEqual(
            verify_receipt(http("GET", path + "d").data, genesis).disclosed.value, b"5"
        )
        self.assertEqual(http("GET", path + "e").status, 404)
        self.assertEqual(http("GET", path + "d", url=URLS[2]).status, 400)
        file = http("GET", f"receipts/{bid(2, 6).position}?disclose=true").data
        self.assertEqual(verify_receipt(file, genesis).disclosed_input.value, b"6")

    def test_the_document_has_the_types_of_an_application(self):
        document = http("GET", "openapi.json").json()
        call = document["paths"]["/applications/invoices/call"]["post"]
        self.assertEqual(call["operationId"], "call_invoices")
        steps = document["components"]["schemas"]["call_invoices_input"]["properties"]
        self.assertEqual(steps["register"]["items"]["properties"]["amount"]["type"], "integer")
        self.assertEqual(steps["accept"], {"type": "array", "items": {"type": "string"}})


class Client(unittest.TestCase):
    def behind(self, spoil, url=URLS[0], **options):
        """Return a client whose responses to writes pass `spoil`. None loses one."""

        class Proxy(BaseHTTPRequestHandler):
            def relay(self):
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                headers = {k: v for k, v in self.headers.items() if k.startswith(("If", "Idem"))}
                got = urllib3.request(self.command, url + self.path, body=body, headers=headers)
                result = got.json() if got.data else {}
                result = result if self.command == "GET" else spoil(result)
                if result is not None:
                    self.send_response(got.status)
                    self.send_header("etag", got.headers.get("etag", ""))
                    self.end_headers()
                    self.wfile.write(json.dumps(result).encode())

            do_GET = do_PUT = do_POST = do_DELETE = relay  # noqa: N815

        return self.serve(Proxy, **options)

    def serve(self, handler, **options):
        """Return a client of this handler."""
        handler.log_message = lambda *_: None
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        return Gateway(f"http://127.0.0.1:{server.server_port}", GENESIS, **options)

    def losing_first(self, meanwhile=lambda: None, url=URLS[0]):
        """Return a client that loses the first response to a write."""
        seen = []

        def spoil(result):
            seen.append(result)
            return result if len(seen) > 1 else meanwhile() and None

        return self.behind(spoil, url)

    def test_the_manual_runs(self):
        program = re.search(r"```python\n(.*?)```", (ROOT / "docs/use/python.md").read_text(), re.S)
        program = (
            program[1].replace("http://127.0.0.1:2379", URLS[1]).replace("genesis.toml", GENESIS)
        )
        output = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
        self.assertTrue(output.stdout.endswith(b" 150\n"), output)
        self.assertEqual(acme.get("initech/acme/limit").value, "5001")

    def test_keys_and_values_have_any_bytes(self):
        key, value = b"open/\xff&?#/../ +%", bytes(range(256))
        acme.put(key, value)
        self.assertEqual(umbrella.get(key).data, value)
        self.assertRaises(ChangedError, acme.put, key, "", if_absent=True)
        acme.put(key, "")
        self.assertEqual(umbrella.get(key).value, "")
        self.assertTrue(all(acme.delete(key).receipt for _ in range(2)))
        self.assertIsNone(acme.get(key))

    def test_a_counter_loses_no_increment(self):
        def increment(_):
            while True:
                entry = acme.get("acme/initech/n")
                try:
                    return acme.put(
                        "acme/initech/n", str(int(entry.value) + 1), if_match=entry.etag
                    )
                except ChangedError:
                    pass

        acme.put("acme/initech/n", "0")
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(increment, range(20)))
            list(pool.map(lambda it: acme.put("open/n", str(it)), range(20)))
        self.assertEqual(
            (initech.get("acme/initech/n").value, acme.get("open/n").version), ("20", 20)
        )

    def test_only_readers_get_and_disclose_a_sealed_value(self):
        acme.put("acme/initech/p", "410", sealed_for="initech")
        self.assertRaises(GatewayError, umbrella.get, "acme/initech/p")
        self.assertRaises(GatewayError, acme.put, "acme/initech/p", "1", sealed_for="umbrella")
        self.assertRaises(ValueError, acme.put, "open/p", "1", sealed_for=[])
        self.assertEqual(initech.disclose("acme/initech/p").proven.disclosed.value, b"410")
        self.assertTrue(umbrella.delete("acme/initech/p").receipt)

    def test_a_refusal_has_its_reason_and_a_plain_secret_is_withheld(self):
        with self.assertRaises(RefusedError) as caught:
            acme.call("invoices", {"accept": ["acme/3"]})
        self.assertEqual(caught.exception.reason, "only its buyer accepts an invoice")
        self.assertTrue(caught.exception.receipt)
        with self.assertRaisesRegex(RefusedError, r'Secret\("rate"') as caught:
            initech.call("invoices", {"bid": {"id": "acme/3", "rate": 1}})
        self.assertIsNone(caught.exception.receipt)

    def test_a_lost_response_repeats_nothing(self):
        self.assertTrue(bid(4, 9, self.losing_first(url=URLS[1])).is_repeated)
        self.assertTrue(self.losing_first().put("acme/initech/l", "1").receipt)
        self.assertEqual(acme.get("acme/initech/l").version, 1)
        self.assertTrue(self.losing_first().delete("acme/initech/l").receipt)
        rival = self.losing_first(lambda: acme.put("open/l", "later"))
        self.assertRaises(OutcomeUnknownError, rival.put, "open/l", "earlier")
        self.assertEqual(acme.get("open/l").value, "later")
        self.assertRaises(
            OutcomeUnknownError, self.losing_first().put, "open/k", "1", if_absent=True
        )

    def test_a_key_that_was_taken_meanwhile_is_not_created_again(self):
        for options in [{}, {"if_absent": True}]:
            taken = self.losing_first(lambda: acme.delete("open/job"))
            self.assertRaises(OutcomeUnknownError, taken.put, "open/job", "pay", **options)
            self.assertIsNone(acme.get("open/job"))
        # A delete from before the put is no reason to give up.
        self.assertTrue(acme._was_not_deleted(b"open/job", 1 << 40))
        self.assertTrue(acme._was_not_deleted(b"open/never", 0))

    def test_another_clusters_genesis_is_refused_before_anything_is_sent(self):
        stranger = Gateway(URLS[0], ROOT / "tests/vectors/genesis.toml")
        for request in [lambda: stranger.put("open/s", "1"), lambda: next(stranger.events("a"))]:
            self.assertRaisesRegex(GatewayError, "other_cluster", request)
        self.assertIsNone(acme.get("open/s"))

    def test_a_listing_that_a_proxy_cuts_is_resumed(self):
        class Cutting(BaseHTTPRequestHandler):
            def do_GET(self):
                parts = urllib3.request("GET", URLS[0] + self.path).data.split(b"\n\n")
                self.send_response(200)
                self.end_headers()
                self.wfile.write(b"\n\n".join(parts[:8]) + b"\n\n")

        cut, whole = (
            list(it.events("invoices", follow=False)) for it in (self.serve(Cutting), acme)
        )
        self.assertEqual((cut, len(cut) > 40), (whole, True))

    def test_a_partners_long_number_is_readable(self):
        envelope = http("POST", "wrap?prefix=initech/acme/&about=a", "9" * 5000, url=URLS[1]).json()
        self.assertEqual(str(acme.open(envelope)["$opened"]), "9" * 5000)

    def test_an_unknown_outcome_is_settled_with_the_key_of_its_error(self):
        with self.assertRaises(OutcomeUnknownError) as caught:
            self.behind(lambda _: None, patience_s=0).call("invoices", {"migrate": 0})
        key = caught.exception.idempotency_key
        self.assertTrue(acme.call("invoices", {"migrate": 0}, idempotency_key=key).is_repeated)
        nowhere = Gateway(f"unix://{GENESIS}.none", GENESIS, patience_s=0)
        self.assertRaises(UnavailableError, nowhere.call, "invoices", {"migrate": 0})

    def test_a_gateway_that_lies_is_noticed(self):
        call = http("POST", "applications/invoices/call?receipt=quick", '{"migrate":0}').json()
        put = http("PUT", "entry?key=open/f&receipt=quick", '{"value": "1"}').json()

        def unsigned(result):
            return result | {"receipt": result["receipt"] | {"signature": "00" * 64}}

        for lie in [unsigned, lambda _: call, lambda it: it | {"reply": 7}]:
            self.assertRaises(NotProvenError, self.behind(lie).call, "invoices", {"migrate": 0})
        for lie in [unsigned, lambda _: put, lambda _: call]:
            self.assertRaises(NotProvenError, self.behind(lie).put, "open/f", "2")
        without = self.behind(lambda it: {k: v for k, v in it.items() if k != "receipt"})
        self.assertTrue(without.call("invoices", {"migrate": 0}).receipt)

    def test_an_opening_awards_a_bid(self):
        bid(5, 123)
        opening = acme.opening(row(5)["bids"]["initech"])
        self.assertRaises(GatewayError, umbrella.opening, row(5)["bids"]["initech"])
        acme.call("invoices", {"award": {"id": "acme/5", "bank": "initech", "opening": opening}})
        self.assertEqual(row(5)["financing"]["rate"], 123)


class BackEnd(unittest.TestCase):
    def confirm(self, number, url=URLS[0]):
        """Run the back end."""
        words = [ROOT / "examples/invoices/backend.py", url, GENESIS, "confirm", f"acme/{number}"]
        return subprocess.run([sys.executable, *words, "initech"], capture_output=True, text=True)

    def test_a_sealed_rate_counts_only_once_its_other_reader_has_confirmed_it(self):
        for number, rate in enumerate(["call me", True, -1, 1.5], 10):
            bid(number, rate)
            self.assertIn("is not a rate", self.confirm(number).stderr)
            self.assertEqual(row(number)["status"], "accepted")
        bid(15, 275)
        self.assertIn("only its supplier", self.confirm(15, URLS[1]).stderr)
        self.assertEqual([self.confirm(15).returncode for _ in range(2)], [0, 0])
        self.assertEqual(row(15)["financing"], {"bank": "initech", "rate": None})
        proven = initech.disclose("invoices/inv/rows/acme/15").proven
        self.assertEqual(proven.disclosed_input.value, b"275")


unittest.main(argv=sys.argv[:1])
