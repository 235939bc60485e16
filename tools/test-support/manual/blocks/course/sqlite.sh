@page examples/sqlite/README.md
@run cargo build
prints '"rows":\[\[1,"hello"\]\]' curl 127.0.0.1:8003/query -d '{"sql": "SELECT id, text FROM notes"}'
