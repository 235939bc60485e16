export AWS_EC2_METADATA_DISABLED=true
@page servers/files/README.md
@run cargo install
eval "$(files completions bash)"
completes files
@run files init
@save notes.py boto3
prints 'one two' "$PYTHON" notes.py
@run rclone config
prints 'one two' rclone cat files:notes/log
