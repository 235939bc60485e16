@page servers/kv/docs/sharding.md
@run three groups
@run cluster backup
eventually prints hello redis-cli -c -p 7151 get greeting
