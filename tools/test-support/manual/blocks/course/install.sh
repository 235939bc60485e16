@page servers/kv/README.md
@run cargo install
@page servers/README.md
@run completions
completes kv
@page servers/mesh/README.md
@run cargo install
eval "$(mesh completions bash)"
completes mesh
@page servers/cache/README.md
@run cargo install
eval "$(cache completions bash)"
completes cache
