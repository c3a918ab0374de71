"""Django's Redis cache backend: `django_program.py HOST PORT`."""

import sys

from django.conf import settings
from django.core.cache import caches

settings.configure(CACHES={
    name: {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://{sys.argv[1]}:{sys.argv[2]}/{database}"}
    for name, database in {"default": 27, "sessions": 28}.items()
})
cache, sessions = caches["default"], caches["sessions"]

cache.set("user", {"name": "ana"})
sessions.set("session", "kept", timeout=None)
print(cache.get("user"), cache.add("user", "other"), cache.add("visits", 1), cache.incr("visits", 9), cache.decr("visits"))
print(cache.set_many({f"page:{number}": number for number in range(2_500)}), cache.get_many(["page:7", "page:none"]))
print(cache.touch("user", None), cache.touch("none"), cache.get_or_set("lazy", lambda: [1, 2]), cache.incr_version("user"))
print(cache.delete("lazy"), cache.delete_many(["page:1", "page:2"]), cache.has_key("page:1"), cache.has_key("page:3"))
print(cache.clear(), cache.get("visits"), cache.get_many(f"page:{number}" for number in range(2_500)), sessions.get("session"))
