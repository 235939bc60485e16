@page servers/kv/README.md
@run $kv init
prints hello eventually redis-cli -p 7003 get greeting

@page servers/kv/docs/commands.md
@save commands EVAL
@page servers/kv/docs/recipes.md
@save commands BLMOVE
@replace workers ID => workers 1-0
@replace MINID ID => MINID 1-0
@save commands XGROUP
@save commands DELIFEQ
@save commands lock:turn
@save commands WATCH done
sed 's/ *# .*//' commands | redis-cli -p 7001 --no-raw | tee replies
if grep -E '\(error\)|Invalid' replies; then exit 1; fi

@save recipes.py CACHES
@save recipes.py Sentinel
DJANGO_SETTINGS_MODULE=recipes "$PYTHON" - <<'END'
from django.core.cache import cache
from recipes import kv
cache.set("colour", "red")
assert cache.get("colour") == "red" and kv.get("greeting") == b"hello"
END

@page servers/kv/docs/queues.md
cp "$QUORATE/servers/kv/celery_atomic.py" .
echo 'from math import sqrt as send_invoice' > queues.py
@save queues.py import Sentinel
@save queues.py celery_atomic
@save queues.py enqueue
"$PYTHON" - <<'END'
from queues import app, kv
app.send_task("send_invoice", ignore_result=True)
assert kv.llen("celery") == 1
END
prints 'Job OK' "$PYTHON" -m rq.cli worker --config queues --burst

echo 'const work = () => process.exit(0);' > worker.js
@save worker.js new Worker
echo 'new (require("bullmq").Queue)("jobs", { connection }).add("invoice", {});' >> worker.js
node worker.js
