#!/bin/sh
# Answers one request on standard input with its name, the path and some headers. The name `auth` approves requests.
# shellcheck shell=busybox
set -euo pipefail
read -r _ target _
seen='' token='' original=''
while read -r name value; do
  value=${value%?}
  case $name in
    [Xx]-[Tt]oken:) token=$value ;;
    [Xx]-[Ff]orwarded-[Uu]ri:) original=$value ;;
    [Aa]uthorization:) seen="$seen credentials" ;;
    [Xx]-[Ff]orwarded-[Pp]refix:) seen="$seen prefix=$value" ;;
    [Xx]-[Rr]eal-[Ii][Pp]:) seen="$seen client=$value" ;;
    [Xx]-[Tt]est:) seen="$seen test=$value" ;;
    [Xx]-[Uu]ser: | [Xx]-[Aa]uth-[Rr]equest-[Ee]mail:) seen="$seen user=$value" ;;
    *:) ;;
    *) break ;;
  esac
done
status="200 OK" body="$1 $target$seen"
case $1,$token,$original in
  auth,sesame,* | auth,*,/pub*) ;;
  auth,*) status="302 Found" ;;
esac
printf 'HTTP/1.1 %s\r\nConnection: close\r\nLocation: https://id.test%s\r\nX-User: for%s\r\n' "$status" "$original" "$original"
printf 'X-Test: own\r\nContent-Type: text/plain\r\nContent-Length: %s\r\n\r\n%s' "${#body}" "$body"
