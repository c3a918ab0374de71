"""Commands at random on few keys, by several connections in turns, one by one and many at once."""

import random

from talk import Connection

KEYS = [f"k{number}".encode() for number in range(6)]
VALUES = [b"", b"0", b"7", b"-3", b"9223372036854775806", b"2.5", b"text", b"\x00\xff", b"x" * 300]
NUMBERS = [b"0", b"1", b"-1", b"5", b"40", b"9223372036854775807", b"x", b"1.5"]
# Ends are far away, or have passed.
ENDS = [b"5000000", b"-1", b"0", b"x"]
OPTIONS = [[], [b"NX"], [b"XX"], [b"GET"], [b"KEEPTTL"], [b"NX", b"GET"], [b"XX", b"KEEPTTL"], [b"EX", b"5000000"],
           [b"PX", b"5000000000"], [b"NX", b"XX"], [b"EX"]]

FORMS = """GET k|STRLEN k|EXISTS k k|TYPE k|TTL k|GETRANGE k n n|MGET k k k|DEL k|DEL k k|UNLINK k|SETNX k v|GETSET k v|
GETDEL k|APPEND k v|SETRANGE k s v|INCR k|DECR k|INCRBY k n|DECRBY k n|INCRBYFLOAT price f|MSET k v k v|MSETNX k v k v|
EXPIRE k e|EXPIRE k e c|PERSIST k|GETEX k PERSIST|GETEX k EX e|SETEX k e v|DBSIZE|KEYS *|TOUCH k k|nonsense k|GET""".replace("\n", "")


def commands(choose: random.Random, count: int) -> list[list[bytes]]:
    """So many commands; some of them in transactions."""
    found: list[list[bytes]] = []
    forms = FORMS.split("|")
    within = False
    while len(found) < count or within:
        if choose.random() < (0.3 if within else 0.03):
            found.append([choose.choice([b"EXEC", b"EXEC", b"DISCARD"]) if within else b"MULTI"])
            within = not within
        elif choose.random() < 0.25:
            found.append([b"SET", choose.choice(KEYS), choose.choice(VALUES), *choose.choice(OPTIONS)])
        else:
            form = choose.choice(forms)
            # A transaction cannot go through all keys.
            if within and form.startswith(("DBSIZE", "KEYS")):
                continue
            found.append([_word(choose, word) for word in form.split()])
    return found


def _same(expected, found) -> bool:
    if isinstance(expected, list) and isinstance(found, list):
        return len(expected) == len(found) and all(map(_same, expected, found))
    # What is left of a long time.
    if isinstance(expected, int) and isinstance(found, int) and expected > 4_000_000:
        return abs(expected - found) < 5
    return expected == found


def _word(choose: random.Random, word: str) -> bytes:
    match word:
        case "k":
            return choose.choice(KEYS)
        case "v":
            return choose.choice(VALUES)
        case "n":
            return choose.choice(NUMBERS)
        case "f":
            # Redis' sums of others are not exact.
            return choose.choice([b"1", b"-0.5", b"2.25", b"x", b"inf"])
        case "s":
            return choose.choice([b"0", b"3", b"50", b"-1"])
        case "e":
            return choose.choice(ENDS)
        case "c":
            # What is later depends on milliseconds.
            return choose.choice([b"NX", b"XX"])
        case _:
            return word.encode()


def run(seed: int, count: int, redis: str, weir: str, database: str) -> str:
    """Sends the same to both; tells how many answers were the same, or fails at the first that is not."""
    choose = random.Random(seed)
    sent = commands(choose, count)
    with Connection(redis, database=database) as one, Connection(weir, database=database) as other:
        at = 0
        while at < len(sent):
            group = sent[at:at + choose.choice([1, 1, 5, 50])]
            answers = zip(one.ask_all(group), other.ask_all(group))
            for number, (words, (expected, found)) in enumerate(zip(group, answers), at):
                if words[0] == b"KEYS" and isinstance(found, list):
                    expected, found = sorted(expected), sorted(found)
                if not _same(expected, found):
                    raise AssertionError(f"seed {seed}, command {number} {b' '.join(words)!r}: Redis answers {expected!r}, Weir {found!r}")
            at += len(group)
    return f"{len(sent)} commands of seed {seed} have the same answers"
