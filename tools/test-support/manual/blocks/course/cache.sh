@page servers/cache/README.md
@run serve --id 1
eventually prints 7003 redis-cli -p 7002 cache.nodes
