"""The binary keeps every entry of the recorded interface listings."""

import unittest
from concurrent.futures import ThreadPoolExecutor

import listing
from interfaces import OBSERVERS, observe


class Interfaces(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        # Observers mostly wait for their brokers.
        with ThreadPoolExecutor(3) as pool:
            cls.observed = {name: pool.submit(observe, name) for name in OBSERVERS}

    def check(self, name):
        recorded = listing.read(listing.BASELINE / f"{name}.txt")
        if problems := listing.compare(recorded, self.observed[name].result()):
            self.fail(f"{name}.txt\n{problems}")

    def test_commands(self):
        self.check("commands")

    def test_command_output(self):
        self.check("command_output")

    def test_settings(self):
        self.check("settings")

    def test_metrics(self):
        self.check("metrics")

    def test_loggers(self):
        self.check("loggers")

    def test_http(self):
        self.check("http")

    def test_protocols(self):
        self.check("protocols")


class Comparison(unittest.TestCase):
    def test_an_addition_passes(self):
        self.assertEqual(listing.compare({"a: 1"}, {"a: 1", "b: 2"}), "")

    def test_a_removal_is_named(self):
        self.assertEqual(listing.compare({"a: 1", "b: 2"}, {"a: 1", "c: 2"}), "removed or changed: b: 2")

    def test_a_change_is_shown_with_its_replacement(self):
        self.assertRegex(listing.compare({"a: 1"}, {"a: 2"}), "a: 1\n.*a: 2")
