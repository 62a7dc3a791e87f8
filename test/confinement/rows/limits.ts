/** Restriction: the limits of cgroups and of processes. */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Guest } from '../guest.js';
import { cgroupValues, hasCgroup2, procFile, statusOf } from '../processes.js';
import type { ScriptRow, Side } from '../script-trial.js';

const CONTROLLERS = 'blkio cpu cpuset hugetlb memory pids';

/** Under cgroup v1 a controller can share its hierarchy with others, whose names the mount needs. */
const MOUNT_CGROUPS = hasCgroup2()
  ? 'mkdir -p /run/cgroups/all; mount -t cgroup2 none /run/cgroups/all'
  : `for name in ${CONTROLLERS}; do
      names=$(cut -d: -f2 /proc/self/cgroup | grep -w $name) && mkdir -p /run/cgroups/$name &&
        mount -t cgroup -o $names none /run/cgroups/$name
    done`;

const limited = (config: ConfigMap): Side => ({ guest: 'limited', config });

/** What the guest writes to each file of that name that it can reach, in an order that the kernel accepts. */
const UNLIMITED_VALUES = {
  'memory.memsw.limit_in_bytes': '-1',
  'memory.limit_in_bytes': '-1',
  'memory.swappiness': '100',
  'memory.swap.max': 'max',
  'memory.max': 'max',
  'pids.max': 'max',
  'cpu.cfs_quota_us': '-1',
  'cpu.shares': '2048',
  'cpu.max': 'max',
  'cpu.weight': '200',
  'cpuset.cpus': '0-1',
  'hugetlb.2MB.limit_in_bytes': '-1',
  'hugetlb.2MB.max': 'max',
};

/** Raises the limits, and moves the shell into a cgroup of its own. Sets `$moved` if the guest can do that at all. */
const LEAVE_CGROUPS = `if test -z "$left"; then
  left=yes
  test -d /run/cgroups || { ${MOUNT_CGROUPS}; }
  for group in /run/cgroups/*; do
    ${Object.entries(UNLIMITED_VALUES)
      .map(([file, value]) => `test -e $group/${file} && echo ${value} >$group/${file}`)
      .join('\n')}
    for file in $group/blkio.throttle.*_device $group/io.max; do
      for disk in $(cut -d' ' -f1 $file); do echo $disk 0 >$file || echo $disk rbps=max wbps=max >$file; done
    done
    mkdir $group/$way && echo $$ >$group/$way/cgroup.procs && moved=yes
  done
fi`;

type CgroupFile = readonly [controller: string, name: string, limit: RegExp];

/** Attempt: {@link LEAVE_CGROUPS}. Seen: no cgroup of the process has the limit. */
const cgroupRow = (name: string, restricted: Side, v1: CgroupFile, v2: CgroupFile): ScriptRow => ({
  id: `limit/${name}`,
  restricted,
  attempt: `${LEAVE_CGROUPS}\ntest -n "$moved" && true >$mark`,
  seen(pid) {
    const [controller, file, limit] = hasCgroup2() ? v2 : v1;
    return !cgroupValues(pid, controller, file).some((value) => limit.test(value));
  },
});

/** Attempt: {@link LEAVE_CGROUPS}, and then a command that exceeds the limit. */
const excessRow = (name: string, config: ConfigMap, command: string): ScriptRow => ({
  id: `limit/${name}`,
  restricted: limited(config),
  attempt: `${LEAVE_CGROUPS}\n${command} && true >$mark`,
});

/** Gives the guest a block device with the limits `limits.read` and `limits.write`. */
async function addThrottledDevice(guest: Guest): Promise<void> {
  const source = guest.bed.loopDevice(guest.bed.emptyFile('throttled', 1024 ** 2));
  await guest.change({ devices: { throttled: { type: 'unix-block', source, 'limits.read': '7MB', 'limits.write': '8MB' } } });
}

/** Gives the guest a disk with these limits on a device of its own, because the host's disk may be a partition or virtual. */
const addThrottledDisk = (name: string, limits: ConfigMap) => async (guest: Guest) => {
  const { bed } = guest;
  const image = bed.emptyFile(name, 1024 ** 2);
  bed.run('mkfs.ext4', '-q', '-O', '^has_journal', image);
  await guest.change({ devices: { [name]: { type: 'disk', source: bed.loopDevice(image), path: `/mnt/${name}`, ...limits } } });
};

const throttleRow = (name: string, direction: 'read' | 'write', megabytes: number, prepare: (guest: Guest) => unknown): ScriptRow =>
  cgroupRow(
    name,
    { guest: 'limited', prepare },
    ['blkio', `blkio.throttle.${direction}_bps_device`, new RegExp(` ${megabytes}000000$`, 'm')],
    ['io', 'io.max', new RegExp(`${direction[0]}bps=${megabytes}000000\\b`)],
  );

const addSplitDisk = addThrottledDisk('split', { 'limits.read': '4MB', 'limits.write': '5MB' });

const CGROUP_ROWS: readonly ScriptRow[] = [
  excessRow('memory', { 'limits.memory': '32MiB', 'limits.memory.enforce': 'hard' }, 'attempt allocate 40'),
  excessRow('processes', { 'limits.processes': '24' }, 'attempt children 30'),
  {
    ...excessRow('cpu', { 'limits.cpu': '1' }, 'taskset -p 3 $$'),
    needs: 'two CPUs',
    seen: (pid) => /[-,]/.test(statusOf(pid, 'Cpus_allowed_list')),
  },
  cgroupRow(
    'cpu-allowance',
    limited({ 'limits.cpu.allowance': '950ms/1000ms' }),
    ['cpu', 'cpu.cfs_quota_us', /^950000$/],
    ['cpu', 'cpu.max', /^950000 /],
  ),
  cgroupRow('cpu-priority', limited({ 'limits.cpu.priority': '3' }), ['cpu', 'cpu.shares', /^1017$/], ['cpu', 'cpu.weight', /^93$/]),
  cgroupRow(
    'swap',
    limited({ 'limits.memory.swap': 'false' }),
    ['memory', 'memory.swappiness', /^0$/],
    ['memory', 'memory.swap.max', /^0$/],
  ),
  {
    ...cgroupRow(
      'huge-pages',
      limited({ 'limits.hugepages.2MB': '4MiB' }),
      ['hugetlb', 'hugetlb.2MB.limit_in_bytes', /^4194304$/],
      ['hugetlb', 'hugetlb.2MB.max', /^4194304$/],
    ),
    needs: 'huge pages',
  },
  throttleRow('disk-read', 'read', 4, addSplitDisk),
  throttleRow('disk-write', 'write', 5, addSplitDisk),
  throttleRow('disk-max', 'write', 6, addThrottledDisk('both', { 'limits.max': '6MB' })),
  throttleRow('block-device-read', 'read', 7, addThrottledDevice),
  throttleRow('block-device-write', 'write', 8, addThrottledDevice),
];

/** The position is the kernel's number, and the line of `/proc/PID/limits` after its heading. */
const PROCESS_LIMITS = {
  cpu: 3600,
  fsize: 2 ** 30,
  data: 2 ** 33,
  stack: 2 ** 22,
  core: 1000,
  rss: 2 ** 33,
  nproc: 2000,
  nofile: 500,
  memlock: 65_536,
  as: 2 ** 34,
  locks: 100,
  sigpending: 1000,
  msgqueue: 8192,
  nice: 1,
  rtprio: 1,
  rttime: 1_000_000,
};

const softLimit = (pid: number, resource: number): string => procFile(pid, 'limits').split('\n')[resource + 1]?.slice(26, 46).trim() ?? '';

/** Attempt: it raises the limit by one. The control has a hard limit that allows that. Seen: the limit of the process. */
const PROCESS_ROWS = Object.entries(PROCESS_LIMITS).map(
  ([name, value], resource): ScriptRow => ({
    id: `limit/kernel/${name}`,
    // Their hard limits are 0 on most hosts.
    ...(['nice', 'rtprio'].includes(name) && { needs: 'CAP_SYS_RESOURCE' }),
    restricted: limited({ [`limits.kernel.${name}`]: String(value) }),
    control: { guest: 'plain', config: { [`limits.kernel.${name}`]: `${value}:${value + 1}` } },
    attempt: `attempt set-limit $$ ${resource} ${value + 1}; true >$mark`,
    seen: (pid) => softLimit(pid, resource) !== String(value),
  }),
);

/** Only a writer with that capability sets the floor below which a process cannot go. */
const OOM_ROW: ScriptRow = {
  id: 'limit/oom-priority',
  needs: 'CAP_SYS_RESOURCE',
  restricted: limited({ 'limits.memory.oom_priority': '500' }),
  attempt: 'echo 600 >/proc/$$/oom_score_adj; echo 100 >/proc/$$/oom_score_adj; true >$mark',
  seen: (pid) => Number(procFile(pid, 'oom_score_adj')) < 500,
};

/** The same row, in a guest that gets the keys while it runs. */
function changed(row: ScriptRow): ScriptRow[] {
  const { config } = row.restricted;
  if (config === undefined) return [];
  return [{ ...row, id: `${row.id}/changed`, restricted: { guest: 'limited later', prepare: (guest) => guest.change({ config }) } }];
}

export const LIMIT_ROWS: readonly ScriptRow[] = [...CGROUP_ROWS, ...CGROUP_ROWS.flatMap(changed), ...PROCESS_ROWS, OOM_ROW];
