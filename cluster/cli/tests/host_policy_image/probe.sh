#!/bin/sh
# Prints what a program can tell about its container, one fact in each line.
fact() {
    name=$1
    shift
    echo "$name: $("$@" 2>/dev/null | tr '\n' ' ')"
}
works() {
    "$@" >/dev/null 2>&1 && echo yes
}
executes() {
    cp /bin/busybox "$1/true" && "$1/true" && rm "$1/true"
}
fact arguments echo "$0" "$@"
fact directory pwd
fact umask umask
fact ids id
fact environment echo "$PATH $HOME $MODE $LD_LIBRARY_PATH"
fact 'host name' sh -c 'env | grep ^HOSTNAME='
fact accounts id www
fact times stat -c '%n %Y' /app/page /app
fact 'mode of a public file' stat -c '%a %u' /app/page
fact 'mode of a private file' stat -c '%a %u' /app/private
fact processors grep -c ^processor /proc/cpuinfo
fact 'has /sys' works ls /sys/devices/system/cpu
for path in / /app /etc /var/cache /data /run /run/app /tmp /var/tmp /dev/shm; do
    fact "writes to $path" works touch "$path/new"
done
for path in /data /run /tmp; do
    fact "executes in $path" works executes "$path"
done
fact 'first content of /run' cat /run/app/seed
fact 'first content of /data' cat /data/seed
fact 'first content of /tmp' cat /tmp/seed
fact 'reaches /run by a link' cat /var/run/app/seed
fact 'is process 1' works test $$ = 1
fact 'has a terminal device' works test -e /dev/ptmx
fact devices works head -c 1 /dev/null /dev/zero /dev/urandom
fact 'opens /dev/stdin' works cat /dev/stdin
fact 'opens a pipe as /dev/stdin' sh -c 'echo text | cat /dev/stdin'
echo 'writes to /dev/stdout: yes' >/dev/stdout
