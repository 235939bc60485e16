@page servers/kv/docs/sharding.md
@run three groups
@run cluster backup
prints hello eventually redis-cli -c -p 7151 get greeting
