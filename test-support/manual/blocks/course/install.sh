@page servers/kv/README.md
@run cargo install
completes kv
@page servers/mesh/README.md
@run cargo install
completes mesh
@page servers/cache/README.md
@run cargo install
completes cache
