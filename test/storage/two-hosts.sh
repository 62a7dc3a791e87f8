#!/bin/bash
# In the first machine of `npm run test:storage -- --two-hosts`: members `one` and `two` on an lvmcluster pool, with a witness beside `one`.
set -eEu
export INCUS_DIR=/mnt/incus INCUS_CONF=/mnt/client
trap 'echo "failed at line $LINENO"; { tail -n 8 /mnt/log; two "tail -n 8 /mnt/log"; } | cut -c 1-600' ERR
passed() { echo "passed: $1 ($SECONDS s)"; }
refused() { # TEXT COMMAND...
  ! "${@:2}" &>/mnt/said && grep -q -- "$1" /mnt/said || { echo "${*:2} did not fail with \"$1\": $(</mnt/said)"; return 1; }
}
eventually() {
  local deadline=$((SECONDS + 600))
  until "$@" &>/mnt/said; do
    [ "$SECONDS" -lt "$deadline" ] || { echo "$* never succeeded: $(</mnt/said)"; return 1; }
    sleep 3
  done
}
one() { bash -ec "$1"; }
two() {
  local answer
  answer=$({ printf '%s\0' "$1" >&3 && cat <&3; } 3<>/dev/tcp/10.98.0.2/7000) || return
  echo "${answer%$'\n'*}"
  [ "${answer##*$'\n'}" = 0 ]
}
lacks() { "$1" "! ls /dev/san/$2"; }
runs_on() { is "$(incus list "$1" -f csv -c sL)" "RUNNING,$2"; }
uuid() { lvs --noheadings -o lv_uuid "san/$1"; }
joining() { echo "{cluster: {enabled: true, server_address: '$2', cluster_token: $(incus cluster add "$1" --quiet | tail -n 1)${3:-}}}"; }
join_two() { two "incus admin init --preseed <<<\"$(joining two 10.98.0.2:8443)\""; }
join_witness() {
  joining witness 10.98.0.1:8444 ', member_config: [{entity: member, key: role, value: witness}]' |
    INCUS_DIR=/mnt/witness incus admin init --preseed
}
# One emulated CPU is too slow for Raft's timers unless its thread comes first. The first seven threads are Node's own.
favor_raft() {
  for host in one two; do
    "$host" 'for pid in $(pgrep -f "[-]-logfile /mnt/"); do renice -n -19 -p $(ls -v /proc/$pid/task | tail -n +8); done' >/mnt/said
  done
}

form_cluster() {
  mkdir -m 711 /mnt/witness
  INCUS_DIR=/mnt/witness setsid incusd --logfile /mnt/witness.log &>/mnt/witness.out &
  INCUS_DIR=/mnt/witness incus admin waitready --timeout=900
  eventually two true
  incus config set core.https_address=10.98.0.1:8443
  incus cluster enable one
  # A join gives up while an emulated daemon still loads its code.
  eventually join_two
  eventually join_witness
  favor_raft
  incus image import /payload/image.tar.gz --alias busybox --quiet
}

create_pool() {
  for member in one two; do incus storage create san lvmcluster source=/dev/vdd source.wipe=true --target "$member"; done
  incus storage create san lvmcluster volume.size=32MiB
  incus profile device add default root disk path=/ pool=san
  incus storage volume create san data
  incus init busybox c1 --target one --quiet
  incus storage volume attach san data c1 /data
  incus start c1
  passed 'two members create a pool on one disk'
}

part_moves() {
  local before
  before=$(uuid containers_c1)
  incus exec c1 -- sh -c 'echo old | tee /root/note >/data/note'
  incus snapshot create c1 first
  incus exec c1 -- sh -c 'echo new >/root/note'
  refused 'locked by other host' two 'lvchange -K -ay san/containers_c1'
  incus cluster evacuate one --force --quiet
  runs_on c1 two
  is "$(incus exec c1 -- cat /root/note /data/note | xargs)" 'new old'
  is "$(uuid containers_c1)" "$before"
  lacks one '*_*'
  incus snapshot restore c1 first
  incus cluster restore one --force --quiet
  runs_on c1 one
  is "$(incus exec c1 -- cat /root/note)" old
  lacks two '*_*'
  passed 'an evacuation hands volumes and snapshots over without a copy'
}

# The VM is empty and waits in its BIOS, because a guest under two layers of emulation would starve the daemons.
part_migration() {
  local before
  incus init v1 --empty --vm --target one -d root,size=16MiB -d root,size.state=80MiB --quiet \
    -c limits.memory=64MiB -c migration.stateful=true -c security.csm=true -c security.secureboot=false
  incus storage volume create san extra --type=block size=8MiB
  incus storage volume create san both --type=block size=8MiB security.shared=true
  for volume in extra both; do incus storage volume attach san "$volume" v1; done
  before=$(uuid virtual-machines_v1.block)
  incus start v1
  incus move v1 --target two --quiet
  runs_on v1 two
  for name in virtual-machines_v1.block custom_default_extra.block; do refused 'locked by other host' lvchange -K -asy "san/$name"; done
  refused 'locked by a different server' incus storage volume set san both size=16MiB
  incus move v1 --target one --quiet
  runs_on v1 one
  is "$(uuid virtual-machines_v1.block)" "$before"
  passed 'a VM migrates live and back, with its disks'
  eventually lacks two '*_*'
  incus storage volume set san both size=16MiB
  incus stop v1 --force
  incus rename v1 v2
  incus delete v2
  for volume in extra both; do incus storage volume delete san "$volume"; done
  is "$(lvs --noheadings -o lv_name san | grep -c -e staging -e virtual -e block || true)" 0
  passed 'a borrowed disk goes back when no VM has it open'
}

move_to_two() {
  incus stop c1 --force
  incus move c1 --target two --quiet
  incus start c1
}

part_shutdown() {
  move_to_two
  two 'incus admin shutdown'
  eventually two '! pgrep -f "[-]-logfile /mnt/log"'
  lacks two '*_*'
  # The pool is unavailable when the daemon starts.
  two 'vgchange --lockstop san; sed -i "s/host_id = 2/host_id = 0/" /etc/lvm/lvmlocal.conf
    setsid incusd --logfile /mnt/log --verbose &>/mnt/out &
    incus admin waitready --timeout=900'
  favor_raft
  eventually two 'grep -q "could not start instances automatically" /mnt/log'
  two 'sed -i "s/host_id = 0/host_id = 2/" /etc/lvm/lvmlocal.conf'
  eventually runs_on c1 two
  passed 'a shutdown releases the locks, and a pool that comes late starts its instances'
}

# Sets `written` to the number of records that c1 has synced on `two` so far. It keeps writing.
write_on_two() {
  runs_on c1 two &>/mnt/said || move_to_two
  incus config set cluster.offline_threshold=30 cluster.healing_threshold=40
  incus exec c1 -- sh -c 'rm -f /data/records /data/synced; setsid sh -c "$0" <&- &>/tmp/out &' \
    'n=0; while n=$((n + 1)); do echo $n >>/data/records; sync; echo $n >>/data/synced; sleep 1; done'
  eventually incus exec c1 -- grep -qx 3 /data/synced
  written=$(incus exec c1 -- tail -n 1 /data/synced)
}

heals() {
  eventually runs_on c1 one
  incus file pull c1/data/records /mnt/records --quiet
  [ "$(wc -l </mnt/records)" -ge "$written" ]
  is "$(</mnt/records)" "$(seq "$(wc -l </mnt/records)")"
}

part_partition() {
  write_on_two
  two "nft 'add table ip cut; add chain ip cut in { type filter hook input priority 0; }; add rule ip cut in iif != lo tcp dport != 7000 drop'"
  heals
  lacks two '*_*'
  two 'nft delete table ip cut'
  eventually incus cluster restore two --force --quiet
  passed 'a member that is cut off from the cluster gives its volumes up'
}

part_power() {
  write_on_two
  echo -ne 'echo b >/proc/sysrq-trigger\0' >/dev/tcp/10.98.0.2/7000
  heals
  passed 'the instances of a member without power start when its locks have expired'
  incus cluster remove two --force --yes
}

delete_pool() {
  incus delete c1 --force
  incus storage volume delete san data
  incus profile device remove default root
  incus storage delete san
  is "$(vgs --noheadings -o lv_count,vg_tags san | xargs)" 0
  passed 'the pool leaves an empty volume group'
}

form_cluster
create_pool
for part in ${PARTS:-moves migration shutdown partition power}; do "part_$part"; done
delete_pool
