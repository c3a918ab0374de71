"""The statistics of the comparison of two builds."""

import sys
import unittest

from runner import paths

sys.path.append(str(paths.SCENARIOS))
from two_builds import mean_ratio


class MeanRatio(unittest.TestCase):
    def test_the_advantage_of_running_first_cancels(self):
        self.assertEqual(mean_ratio([2.2, 0.55, 2.2, 0.55]), "1.100 ± 0.000")

    def test_differences_between_pairs_of_rounds_are_error(self):
        self.assertEqual(mean_ratio([1.25, 1.25, 0.8, 0.8]), "1.000 ± 0.446")
