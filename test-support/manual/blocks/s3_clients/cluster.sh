export AWS_EC2_METADATA_DISABLED=true
@page servers/files/README.md
@run cargo install
completes files
@run files init
for id in 2 3; do AWS_ENDPOINT_URL=http://127.0.0.1:900$id eventually files status; done
@save notes.py boto3
prints 'one two' "$PYTHON" notes.py
@run rclone config
prints 'one two' rclone cat files:notes/log
