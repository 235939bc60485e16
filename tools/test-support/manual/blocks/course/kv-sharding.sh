@page servers/kv/docs/sharding.md
@run set greeting
@run cluster backup
prints hello eventually redis-cli -c -p 7151 get greeting
stop

PATH=$PROGRAMS:$PATH
@page servers/kv/docs/runbook.md
@run kv cluster restore
@run kv cluster add
prints hello eventually redis-cli -c -p 7101 get greeting
