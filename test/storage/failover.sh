#!/bin/bash
# In the machine of `npm run test:storage -- --failover`: two servers with a ZFS pool each and a witness, on a kernel with only cgroup v2.
set -eEu
export INCUS_CONF=/mnt/client
trap 'echo "failed at line $LINENO"; tail -n 12 /mnt/*.log /mnt/one/run/fence.log | cut -c 1-400; zfs list -t all' ERR
declare -A daemons
passed() { echo "passed: $1 ($SECONDS s)"; }
eventually() {
  local deadline=$((SECONDS + 600))
  until "$@" &>/mnt/said; do
    [ "$SECONDS" -lt "$deadline" ] || { echo "$* never succeeded: $(</mnt/said)"; return 1; }
    sleep 4
  done
}
on() { INCUS_DIR=/mnt/$1 incus "${@:2}"; }
pid_in() { cut -d ' ' -f 1 "/mnt/$1"; }
# guest MEMBER SCRIPT: without a client, which is slow to start here.
guest() { nsenter --target "$(pid_in "$1/run/c1/init")" --all /bin/sh -ec "$2"; }
write() { guest "$1" "echo $2 | tee -a /root/notes >>/data/notes; sync"; }
holds() { is "$(guest "$1" 'cat /root/notes /data/notes' | xargs)" "$2 $2"; }
runs_on() { is "$(on two list '^c1$' -f csv -c sL)" "RUNNING,$1"; }
says() { [[ $(on two query "$1") == *$2* ]]; }
is_protected() { says /1.0/x-protection '"automatic"'; }
has_current_copy() { says /1.0/x-replication/c1 '"current"'; }

start_daemon() {
  mkdir -p -m 711 "/mnt/$1"
  INCUS_DIR=/mnt/$1 incusd --logfile "/mnt/$1.log" --verbose &>"/mnt/$1.out" &
  daemons[$1]=$!
  on "$1" admin waitready --timeout=900
}
# One emulated CPU is too slow for Raft's timers unless its thread comes first. The first seven threads are Node's own.
favor_raft() {
  local pid
  for pid in "${daemons[@]}"; do renice -n -19 -p $(ls -v "/proc/$pid/task" | tail -n +8) || return; done
}
join() { # MEMBER PORT [MORE]
  local token
  token=$(on one cluster add "$1" --quiet | tail -n 1)
  on "$1" admin init --preseed <<<"{cluster: {enabled: true, server_address: '127.0.0.1:$2', cluster_token: $token${3:-}}}"
}

form_cluster() {
  for member in one two witness; do start_daemon "$member"; done
  on one config set core.https_address=127.0.0.1:8443
  on one cluster enable one
  # A join gives up while an emulated daemon still loads its code.
  eventually join two 8444
  eventually join witness 8445 ', member_config: [{entity: member, key: role, value: witness}]'
  eventually favor_raft
  on one config set cluster.offline_threshold=40 cluster.cold_start_wait=0 cluster.images_minimal_replica=1
  for member in one two; do on one storage create tank zfs size=512MiB "zfs.pool_name=$member" --target "$member"; done
  on one storage create tank zfs
}

replicate() {
  on one image import /payload/image.tar.gz --alias busybox --quiet
  on one init busybox c1 --storage tank --target one --quiet
  on one storage volume create tank data --target one
  on one config device add c1 data disk pool=tank source=data path=/data
  on one start c1
  write one full
  on one snapshot create c1 first
  on one config set c1 replication.members=one,two replication.interval=24h
  # On a busy emulator the first update can outlast its pause.
  eventually on one replication sync c1
  eventually has_current_copy
  on one config set cluster.healing_threshold=60
  eventually is_protected
  passed 'a container and its volume get a replica'
}

lose_all_links() {
  local init events
  eventually is_protected
  init=$(pid_in one/run/c1/init)
  events=/sys/fs/cgroup$(sed -n 's/^0:://p' "/proc/$init/cgroup")/cgroup.events
  nft 'add table ip cut; add chain ip cut in { type filter hook input priority 0; }
    add rule ip cut in tcp dport { 8443-8445, 18443-18445 } drop; add rule ip cut in tcp sport { 8443-8445, 18443-18445 } drop'
  eventually grep -x 'frozen 1' "$events"
  nft delete table ip cut
  eventually grep -x 'frozen 0' "$events"
  eventually says '/1.0/warnings?recursion=1' 'was frozen'
  eventually runs_on one
  is "$(pid_in one/run/c1/init)" "$init"
  passed 'without a quorum the container is frozen, and then the same process resumes'
}

lose_power() {
  write one incremental
  eventually on one replication sync c1
  eventually is_protected
  write one unsent
  kill -KILL "$(pid_in one/run/fence)" "${daemons[one]}" "$(pid_in one/run/c1/init)"
  # A reboot would void the lease.
  rm /mnt/one/run/lease
  eventually runs_on two
  holds two 'full incremental'
  write two later
  passed 'after a power loss the replica starts, with the last update'
}

come_back() {
  start_daemon one
  eventually favor_raft
  eventually has_current_copy
  is "$(cat /sys/fs/cgroup/lxc.payload.c1*/cgroup.events | grep -c 'populated 1')" 1
  eventually on two cluster restore one --force --quiet
  eventually runs_on one
  holds one 'full incremental later'
  passed 'the returned server gets a replica, and the container moves back'
}

rescue() {
  local snapshot
  says /1.0/instances/c1/snapshots /first
  snapshot=$(on one query /1.0/instances/c1/snapshots | grep -o 'failover-[^"]*')
  on one copy "c1/$snapshot" rescue --target one --quiet -c replication.members=one
  on one storage volume copy "tank/data/$snapshot" tank/rescue-data --target one --destination-target one --quiet
  on one config device set rescue data source=rescue-data
  on one start rescue
  is "$(on one exec rescue -n -- cat /root/notes /data/notes | xargs)" 'full incremental unsent full incremental unsent'
  passed 'the writes that the replica lacked are in a snapshot'
}

form_cluster
replicate
lose_power
come_back
lose_all_links
rescue
