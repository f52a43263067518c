# Fails, and prints the reason, while the last attempt of backup.sh has failed or hangs.
cd /run/backup || exit
if [ -e failure ]; then
    # A list of events shows only the first line of each.
    tail -n 3 failure | tr '\n' ' '
    exit 1
fi
if [ -n "$(find . -name heartbeat -mmin +360)" ]; then
    echo "the backup has not ended within six hours; check its volume"
    exit 1
fi
