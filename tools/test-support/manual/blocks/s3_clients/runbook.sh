@page servers/files/README.md
@run files init
mapfile -t servers < <(jobs -pr)
eventually files backup nightly

@page servers/files/RUNBOOK.md
@run ok-to-stop
kill "${servers[0]}" && wait "${servers[0]}"
@run cp -a
files serve --dir d1 --listen 127.0.0.1:9001 &
eventually files ok-to-stop 2
kill "${servers[1]}" && wait "${servers[1]}"
cp -a d2 drill2
files serve --dir d2 --listen 127.0.0.1:9002 &
@run drill.env
@run --contact
@run --endpoint http://127.0.0.1:9052
eventually prints 'is a copy of' files status --endpoint http://127.0.0.1:9052
eventually files ok-to-stop 3
stop

@run $members --dry-run
@run d$n --from nightly
@run --endpoint http://127.0.0.1:900$n
prints 'server 1 has restored the backup' eventually files status
@run files lost
@run --after-restore
stop

@run d1 --dry-run
@run recovered.env
@run --dir d2 --follow
@run files drain
@run files lost
@run --after-restore
prints 'is a successor of' eventually files status
