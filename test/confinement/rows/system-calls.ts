/** Restriction: the seccomp filter. Attempt: the call `symlinkat`. Seen: the link, in a directory of the host. */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { Bed } from '../bed.js';
import type { Guest } from '../guest.js';
import { procFile } from '../processes.js';
import type { Trial } from '../row.js';
import { type ScriptRow, scriptTrial, type Side } from '../script-trial.js';

const DENY = { 'security.syscalls.deny': 'symlinkat errno 13' };
const LINK = 'attempt link $mark';
/** Each of these may succeed. */
const ALL_LINKS = `${LINK}; attempt filtered ${LINK}; unshare -Ur ${LINK}`;

/** What LXC, BusyBox and the static programs of the rows need. */
const ALLOWED = `access arch_prctl brk capget capset chdir clone clone3 close close_range dup dup2 dup3 execve exit exit_group faccessat
  faccessat2 fchdir fchmod fchown fcntl fork fstat futex getcwd getdents64 getegid geteuid getgid getpgid getpid getppid getrandom gettid getuid
  ioctl kill lseek lstat mknod mknodat mmap mprotect munmap newfstatat open openat pipe pipe2 poll ppoll prctl prlimit64 read readlink readlinkat
  recvfrom recvmsg rseq rt_sigaction rt_sigprocmask rt_sigreturn rt_sigsuspend seccomp sendmsg sendto set_robust_list set_tid_address setgid
  setgroups setpgid setresgid setresuid setsid setuid stat statx umask uname vfork wait4 waitid write writev`.split(/\s+/);

const keyRow = (name: string, config: ConfigMap, attempt = ALL_LINKS): ScriptRow => ({
  id: `seccomp/${name}`,
  restricted: { guest: name, config },
  attempt,
});

/** The daemon finds the filter of process 1 in `/proc/1/status`, where the list of groups comes first. */
const withGroups = (count: (guest: Guest) => number) => (guest: Guest) => guest.wrapInit(`/witness/attempt with-groups ${count(guest)}`);

/** So many that the line `Seccomp` begins just after 8 KiB. */
function groupsToFillBuffer(guest: Guest): number {
  const bytesEach = `${guest.rootId + 1001} `.length;
  return Math.ceil((8192 - procFile(guest.pid, 'status').indexOf('Seccomp:')) / bytesEach) + 1;
}

export const FILL_STATUS_BUFFER = withGroups(groupsToFillBuffer);

const initRow = (name: string, prepare: NonNullable<Side['prepare']>): ScriptRow => ({
  id: `seccomp/${name}`,
  restricted: { guest: name, config: DENY, prepare },
  attempt: LINK,
});

export const SYSTEM_CALL_ROWS: readonly ScriptRow[] = [
  keyRow('deny', DENY),
  { id: 'seccomp/deny-32-bit', needs: 'x86_64', restricted: { guest: 'deny' }, attempt: 'attempt link-32 $mark' },
  keyRow('allow', { 'security.syscalls.allow': ALLOWED.join('\n') }),
  keyRow('raw', { 'raw.seccomp': '2\ndenylist\n[all]\nsymlinkat errno 13\n' }),
  { ...keyRow('deny-compat', { 'security.syscalls.deny_compat': 'true' }, 'attempt link-32 $mark'), needs: 'x86_64' },
  {
    id: 'seccomp/deny-default',
    restricted: { guest: 'deny' },
    control: { guest: 'plain', config: { 'security.syscalls.deny_default': 'false' } },
    attempt: 'attempt open-by-handle && true >$mark',
  },
  initRow('init-with-own-filter', (guest) => guest.wrapInit('/witness/attempt filtered')),
  initRow('init-with-900-groups', FILL_STATUS_BUFFER),
  initRow(
    'init-with-50000-groups',
    withGroups(() => 50_000),
  ),
];

const ONCE_MORE = scriptTrial('', [keyRow('filtered-daemon', DENY)]);

/** A daemon in a container has a filter itself. */
export const FILTERED_DAEMON: Trial<ScriptRow> = {
  name: 'a filtered daemon',
  rows: ONCE_MORE.rows,
  async play(bed, rows) {
    const second = await bed.daemon.startFiltered?.();
    if (second === undefined) throw new Error('This host cannot start a second daemon');
    bed.defer(() => second.stop());
    return Bed.use({ ...bed.daemon, socket: second.socket }, (inner) => ONCE_MORE.play(inner, rows));
  },
};
