#!/bin/bash
# A script as it was written for `rail` of commit f353e50a. It needs a new server at TICKETRAIL_ADDR.
# printed.jsonl is what it printed with that commit's program, and export.toml is `rail export --all` after it.
# Change none of the three.
set -euo pipefail

json() { rail "$@" -o jsonl; }
quiet() { rail "$@" >/dev/null; }
# Receives a message, prints it, and keeps its token and its id.
receive() {
  local line
  line=$(json msg receive "$1" --wait 10s)
  echo "$line"
  [[ $line =~ \"lease_token\":\"([^\"]+) ]] && token=${BASH_REMATCH[1]}
  [[ $line =~ \"id\":\"([^\"]+) ]] && id=${BASH_REMATCH[1]}
}

retries=(--max-attempts 5 --backoff-cap 1m)
quiet namespace set shop --retain-done 2h "${retries[@]}"
json queue create orders --retain-done 30m "${retries[@]}"
json queue update orders --retain-done 1h

quiet msg send orders 'done'
receive orders
json msg extend "$token" --lease 30s
json msg ack "$token"
json msg get "$id"

quiet msg send orders rejected
receive orders
json msg nack "$token" --permanent --code BAD --text "no such table"
json dlq ls
json dlq show orders
receive orders.dlq
json msg release "$token"
quiet queue update orders.dlq "${retries[@]}"

quiet msg send orders delayed --group alice
receive orders
json msg nack "$token" --delay 1h
json msg get "$id"
json msg peek orders --state delayed

quiet msg send orders later --dedup later --delay 1h
json msg reschedule --queue orders --dedup later --delay 2h
json msg cancel --queue orders --dedup later

quiet msg send orders ready
json queue show orders
json queue ls
json top --once --interval 200ms
json cluster status
json cluster members
