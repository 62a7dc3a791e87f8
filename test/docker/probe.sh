#!/bin/sh
# Prints what a process sees, one "NAME: VALUE" a line, and then the signal that stops it.
say() { name=$1; shift; echo "$name:" $*; }
# Whether a command succeeds.
can() { name=$1; shift; if ("$@") 2>&-; then say "$name" yes; else say "$name" no; fi; }
append() { echo >>"$1"; }
for signal in TERM QUIT USR1; do trap "say 'stop signal' $signal; exit" $signal; done

can 'is process 1' test $$ = 1
read -r _ _ _ _ group session terminal _ </proc/$$/stat
can 'leads its process group' test "$group" = $$
can 'leads its session' test "$session" = $$
can 'has a controlling terminal' test "$terminal" != 0
say 'user of process 1' $(stat -c %u /proc/1)
while read -r key value; do
  case $key in Uid: | Gid: | Groups: | Umask: | Cap* | NoNewPrivs: | Seccomp: | SigBlk: | SigIgn:) say "${key%:}" $value ;; esac
done </proc/$$/status
say 'working directory' $PWD $(stat -c '%u:%g %a' .)
say arguments "$@"
say variables $(tr '\0' '\n' </proc/$$/environ | cut -d= -f1 | sort)
say 'HOME, TERM and GIVEN' "${HOME-unset} ${TERM-unset} ${GIVEN-unset}"

for stream in 0 1 2; do
  if test -t $stream; then kind=terminal; elif test -p /proc/$$/fd/$stream; then kind=pipe; else kind=$(readlink /proc/$$/fd/$stream); fi
  say "stream $stream" $kind
done
for path in /dev/stdout /proc/1/fd/1 /etc/hosts /etc/hostname /etc/resolv.conf /etc/other /tmp/file /dev/shm/file; do
  can "writes $path" append $path
done
can 'writes /dev/stdout after su' su web -c 'echo >/dev/stdout' </dev/null
say 'files in /etc' $(stat -c '%u:%g %a' /etc/hosts /etc/hostname /etc/resolv.conf)

while read -r _ _ _ _ path options _; do
  case $path in
    / | /sys | /etc/*) say "mount $path" ${options%%,*} ;;
    /m/* | /run/*)
      say "mount $path" ${options%%,*} $(stat -c '%u:%g %a' $path) $(if test -d $path; then ls $path 2>&1; else cat $path; fi)
      case $path in /m/site*) order="$order $path" ;; /m/memory) say 'options of a tmpfs' $options ;; esac
      ;;
  esac
done </proc/$$/mountinfo
say 'order of nested mounts' $order
say 'blocks of /dev/shm' $(stat -f -c %b /dev/shm)
can 'has /dev/given' test -c /dev/given -a -r /dev/given

say 'open files' $(ulimit -Sn) $(ulimit -Hn)
say 'OOM score, TTL and lowest port' $(cat /proc/$$/oom_score_adj /proc/sys/net/ipv4/ip_default_ttl /proc/sys/net/ipv4/ip_unprivileged_port_start)
can 'sets a sysctl' sh -c 'echo 60 >/proc/sys/net/ipv4/tcp_fin_timeout'
if test -n "$LIMITED"; then
  cd /sys/fs/cgroup
  # Either version of cgroups.
  say limits $(cat memory.max pids.max cpu.max memory/memory.limit_in_bytes pids/pids.max cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us 2>&-)
fi

host=$(hostname)
say 'host name' $(echo $host | sed -E 's/^[0-9a-f]{12}$/ID/')
can 'HOSTNAME has it' test "$(tr '\0' '\n' </proc/$$/environ | grep ^HOSTNAME=)" = "HOSTNAME=$host"
can '/etc/hostname has it' grep -qx $host /etc/hostname
can '/etc/hosts has it' grep -qw $host /etc/hosts
say 'given hosts' $(grep -o -e '.*printer' -e '[a-z]*\.shop\.test' /etc/hosts)
for key in nameserver search options; do say "resolver $key" $(sed -n "s/^$key //p" /etc/resolv.conf); done
say interfaces $(ls /sys/class/net | grep -e ^eth -e ^lo)

say ready yes
sleep 86400 &
wait
