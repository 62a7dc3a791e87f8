/** What some rows need from the host. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism, machine } from 'node:os';
import { hasCgroup2, statusOf } from './processes.js';

const APPARMOR = '/sys/module/apparmor/parameters/enabled';
const BRIDGE_RULE = 'add table bridge probe { chain probe { type filter hook forward priority 0; ct state established accept; }; }';
const SHAPING = `tc qdisc add dev lo root htb
  tc qdisc add dev lo ingress
  tc filter add dev lo parent ffff: u32 match u32 0 0 police rate 1Mbit burst 10k drop`;
const CAP_SYS_RESOURCE = 1n << 24n;

const succeeds = (...command: string[]): boolean => spawnSync('unshare', ['--net', ...command]).status === 0;

export const hasAppArmor = (): boolean => existsSync(APPARMOR) && readFileSync(APPARMOR, 'utf8').startsWith('Y');

const CHECKS = {
  AppArmor: hasAppArmor,
  btrfs: () => succeeds('mkfs.btrfs', '--version'),
  CAP_SYS_RESOURCE: () => (BigInt(`0x${statusOf(process.pid, 'CapEff')}`) & CAP_SYS_RESOURCE) !== 0n,
  'connection tracking for bridges': () => succeeds('nft', BRIDGE_RULE),
  'huge pages': () => existsSync(hasCgroup2() ? '/sys/kernel/mm/hugepages/hugepages-2048kB' : '/sys/fs/cgroup/hugetlb'),
  'traffic shaping': () => succeeds('sh', '-ec', SHAPING),
  'two CPUs': () => availableParallelism() > 1,
  'VLAN filtering': () => succeeds('ip', 'link', 'add', 'type', 'bridge', 'vlan_filtering', '1'),
  x86_64: () => machine() === 'x86_64',
};

export type Need = keyof typeof CHECKS;

export const hostHas = (need: Need): boolean => CHECKS[need]();
