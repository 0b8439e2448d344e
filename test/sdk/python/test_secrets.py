"""The text of a secret. test/interop/python/own_secrets.py tries every conversion on the secrets of a real agent."""

import unittest

from dstack import DerivedKey, TlsKey, Token, legacy_text

KEY = DerivedKey(bytes(range(200, 232)))
# The SDK of dstack-node 0.7.0 printed these texts for the same secrets.
SECRETS = [
    (KEY, "key.hex()", "mc0yR1EDT53p15970SHANb4FWoqLSKBO"),
    (TlsKey("pem", []), "its field key", "1TN6AtCeU5DgaF5Fl4tSwLpKBlsOzmFQ"),
    (Token("a.b.c", "", 0), "its field token", "LVuLBf9xTpLpi2BYnflooa7vcbs86aTB"),
]


class Secrets(unittest.TestCase):
    def test_refuses_to_become_text_and_names_the_conversion(self):
        for secret, remedy, _ in SECRETS:
            for convert in (str, format, "{}".format, "%s".__mod__):
                with self.assertRaises(TypeError) as raised:
                    convert(secret)
                self.assertIn(remedy, str(raised.exception))

    def test_gives_the_texts_of_the_last_release_on_request(self):
        for secret, _, text in SECRETS:
            self.assertEqual(legacy_text(secret), text)
        self.assertEqual(repr(KEY), "<AmxIgH20kSUqDg51tlsljSEjoJGL6ixX DerivedKey>")
        for wrong in (None, KEY.hex(), KEY[:16]):
            self.assertRaises(TypeError, legacy_text, wrong)
