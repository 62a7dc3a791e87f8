/** Which system calls of a container are intercepted, and what the supervisor (`native/intercept/intercept.c`) may do for them. Pure. */
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { delegatesBpf } from './bpf-delegation.js';

type Config = Readonly<Record<string, string>>;

const PREFIX = 'security.syscalls.intercept.';

/** Conditions in LXC's syntax: `[argument,value,comparison,mask]`. They only save work, because the supervisor checks again. */
const isCharacterDevice = (argument: number): string => `[${argument},${0o020000},SCMP_CMP_MASKED_EQ,${0o170000}]`;
const HAS_ONE_BYTE = '[3,1,SCMP_CMP_EQ]';
/** Without MS_REMOUNT, MS_BIND and MS_MOVE. */
export const CREATES_FILE_SYSTEM = `[3,0,SCMP_CMP_MASKED_EQ,${32 + 4096 + 8192}]`;
/** The filter sees all 64 bits of an argument, also where the kernel takes an `int`. */
const INT_BITS = 0xffffffff;
/** BPF_PROG_LOAD, BPF_PROG_ATTACH, BPF_PROG_DETACH and BPF_LINK_CREATE. */
const BPF_COMMANDS = [5, 8, 9, 28];

/** A system call, and what the filter does with it. */
export type SyscallRule = readonly [call: string, action: string, condition?: string];

/** By the last part of the key, which is also the word in the supervisor's policy. */
const RULES: Readonly<Record<string, readonly SyscallRule[]>> = {
  mknod: [
    ['mknod', 'notify', isCharacterDevice(1)],
    ['mknodat', 'notify', isCharacterDevice(2)],
  ],
  setxattr: ['setxattr', 'lsetxattr', 'fsetxattr'].map((call) => [call, 'notify', HAS_ONE_BYTE]),
  // Without fsopen, programs fall back to mount.
  mount: [
    ['mount', 'notify', CREATES_FILE_SYSTEM],
    ['fsopen', 'errno 38'],
  ],
  bpf: BPF_COMMANDS.map((command) => ['bpf', 'notify', `[0,${command},SCMP_CMP_MASKED_EQ,${INT_BITS}]`]),
  sched_setscheduler: [['sched_setscheduler', 'notify']],
  sysinfo: [['sysinfo', 'notify']],
};

const isOn = (config: Config, name: string): boolean => isTrue(config[`${PREFIX}${name}`]);

/** Device filters are all that `bpf` offers. */
const interceptedOf = (config: Config): string[] =>
  Object.keys(RULES).filter((name) => isOn(config, name) && (name !== 'bpf' || isOn(config, 'bpf.devices')));

export const interceptionRules = (config: Config): SyscallRule[] => interceptedOf(config).flatMap((name) => RULES[name] ?? []);

/**
 * The text of `intercept.policy`. A supervisor outlives upgrades, so the meaning of a line must never change.
 * @throws Fault `invalid` for a list entry that could add a line.
 */
export function interceptionPolicy(config: Config): string {
  const mounts = [
    ...entriesOf(config, 'mount.allowed', /^[\w.+-]+$/, 'the name of a file system').map((type) => `allowed ${type}`),
    ...entriesOf(config, 'mount.fuse', /^[\w.+-]+=[\w./+-]+$/, 'FILESYSTEM=PROGRAM').map((entry) => `fuse ${entry.replace('=', ' ')}`),
    ...(isOn(config, 'mount.shift') ? ['shift'] : []),
  ];
  return [...interceptedOf(config), ...(delegatesBpf(config) ? ['bpf-token'] : []), ...mounts].map((line) => `${line}\n`).join('');
}

/** The supervisor reads 64 KiB of the policy. */
const LIST_LENGTH_MAX = 4096;

function entriesOf(config: Config, name: string, pattern: RegExp, expected: string): string[] {
  const list = isOn(config, 'mount') ? (config[`${PREFIX}${name}`] ?? '') : '';
  if (list.length > LIST_LENGTH_MAX) throw invalid(`${PREFIX}${name} is longer than ${LIST_LENGTH_MAX} characters`);
  const entries = list.split(',').flatMap((entry) => entry.trim() || []);
  const wrong = entries.find((entry) => !pattern.test(entry));
  if (wrong !== undefined) throw invalid(`Invalid entry ${quote(wrong)} in ${PREFIX}${name}: expected ${expected}`);
  return entries;
}
