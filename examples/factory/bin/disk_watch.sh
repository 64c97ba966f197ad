#!/bin/sh
# disk_watch.sh PATH PERCENT - prints a line every minute while the disk that contains PATH is more than PERCENT full.
set -eu
while true; do
  df -P "$1" | awk -v limit="$2" 'NR == 2 && $5 + 0 > limit { print $6 " is " $5 " full" }'
  sleep 60
done
