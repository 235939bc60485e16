@page servers/mesh/README.md
@run $mesh init
eventually prints '^1$' redis-cli -p 7003 get visits
