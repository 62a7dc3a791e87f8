/**
 * The mounts of a privileged container without nesting. Its profile protects /proc and /sys by their paths, so it may not mount them
 * elsewhere. It may not mount disks either, or make a file system of the host read-only.
 */
import type { ProfileRules } from '../../../host/kernel/apparmor.js';
import { allExcept } from './path-patterns.js';

/** Where systemd builds the root directory of a sandboxed service. */
export const SERVICE_ROOT = '/run/systemd/{mount-rootfs,unit-root}';
/** Where systemd prepares the /proc, /sys and /dev of such a service. */
export const SERVICE_STAGE = '/run/systemd/namespace-*';

const PROPAGATIONS = ['slave', 'shared', 'private', 'unbindable'].flatMap((kind) => [kind, `r${kind}`]);
const FLAGS = 'nosuid,nodev,noexec,noatime,nodiratime,relatime,strictatime,silent';

const propagationRules = (target: string): string[] => PROPAGATIONS.map((kind) => `mount options=(rw,${kind}) -> ${target},`);

const bindRemountRules = (flags: string): string[] => [
  `mount options=(ro,remount,bind) options in (${flags}) -> /{,**},`,
  `mount options=(rw,remount,bind) options in (${flags}) -> ${SERVICE_ROOT}/{,**},`,
  // systemd prepares credentials there.
  `mount options=(rw,remount,bind) options in (${flags}) -> /dev/shm/,`,
];

const FILE_SYSTEMS = [
  ...['tmpfs', 'ramfs', 'hugetlbfs', 'mqueue', 'devpts', 'fuse', 'fuse.*'].map((type) => `mount fstype=${type},`),
  'mount fstype=proc -> /proc/,',
  'mount fstype=sysfs -> /sys/,',
  'mount fstype=binfmt_misc -> /proc/sys/fs/binfmt_misc/,',
  'mount fstype=cgroup -> /sys/fs/cgroup/{,**},',
  'mount fstype=cgroup2 -> /sys/fs/cgroup/{,**},',
  'mount fstype=configfs -> /sys/kernel/config/,',
  'mount fstype=debugfs -> /sys/kernel/debug/,',
  'mount fstype=efivarfs -> /sys/firmware/efi/efivars/,',
  'mount fstype=fusectl -> /sys/fs/fuse/connections/,',
  'mount fstype=securityfs -> /sys/kernel/security/,',
  'mount fstype=tracefs -> /sys/kernel/tracing/,',
  'mount options=(rw,remount,nosuid,nodev,noexec) -> /sys/,',
  'mount options=(ro,remount,nosuid,nodev,noexec,strictatime) -> /sys/fs/cgroup/,',
];

const OWN_FILES = `/${allExcept(['proc/', 'sys/', 'dev/.lxc/'])}`;
const BINDS = ['bind', 'rbind', 'move'].map((kind) => `mount options=(rw,${kind}) options in (silent) ${OWN_FILES},`);

const SYSTEMD = [
  `mount options=(rw,rbind) -> ${SERVICE_ROOT}/{,**},`,
  `mount fstype=proc -> ${SERVICE_ROOT}/proc/,`,
  `mount fstype=sysfs -> ${SERVICE_ROOT}/sys/,`,
  `mount fstype=proc -> ${SERVICE_STAGE}/,`,
  `mount fstype=sysfs -> ${SERVICE_STAGE}/,`,
  `pivot_root ${SERVICE_ROOT}/,`,
  // AppArmor sees a mount of the new API as a move without a source and a type. See mount-api.ts.
  'mount options=(rw,move) -> /{tmp,run/lock,run/credentials/*,dev/mqueue,dev/hugepages}/,',
  `mount options=(rw,move) -> ${SERVICE_ROOT}/{,**},`,
  'audit deny mount options=(rw,move) /{proc,sys}/{,**},',
];

export const RESTRICTED_MOUNTS: ProfileRules = {
  always: [
    ...FILE_SYSTEMS,
    ...BINDS,
    ...SYSTEMD,
    ...bindRemountRules(FLAGS),
    // Parser 3.0 compiles a rule for propagation into one that also allows other mounts on its target.
    ...propagationRules('/{,dev/,run/systemd/**}'),
  ],
  sinceParser4: [...propagationRules('/**'), ...bindRemountRules(`${FLAGS},nosymfollow`)],
};
