/** The rules of a container's AppArmor profile. */
import { isTrue } from '@incus/api/values/go-text.js';
import { type ProfileRules, rawRules } from '../../../host/kernel/apparmor.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import { parseRawLxc } from '../lxc-config.js';
import { RESTRICTED_MOUNTS, SERVICE_ROOT, SERVICE_STAGE } from './mount-rules.js';
import { allExcept } from './path-patterns.js';

export type Confined = Pick<ContainerSpec, 'privileged' | 'config'>;

/** The distribution's profile for lxc-start lets it enter only profiles and namespaces whose names begin with `lxc-`. */
export const NAME_PREFIX = 'lxc-incus-';

const BASE = [
  'capability,',
  'dbus,',
  'file,',
  'network,',
  'unix,',
  'umount,',
  // An init does this at its shutdown. It would make the whole pool read-only.
  'deny mount options=(ro,remount) -> /,',
  'deny mount options=(ro,remount,silent) -> /,',
  'deny /dev/.lxc/{proc,sys}/** rw,',
];

/** A user namespace limits these already, and a container with nesting needs them. */
const UNRESTRICTED = ['mount,', 'pivot_root,', 'signal,', 'ptrace,'];

const OWN_PROCESSES = ['signal (receive),', 'signal peer=@{profile_name},', 'ptrace (readby,tracedby),', 'ptrace peer=@{profile_name},'];

/** The sysctls that belong to a namespace of the container. */
const OWN_SYSCTLS = ['net/', 'fs/mqueue/', 'kernel/hostname', 'kernel/domainname', 'kernel/msg', 'kernel/sem', 'kernel/shm'];
const OWN_SYS_FILES = ['fs/cgroup/', 'class/net/', 'devices/virtual/net/'];

/** The values of a key in `raw.lxc`. */
export const rawLxcValues = ({ config }: Confined, key: string): string[] =>
  parseRawLxc(config['raw.lxc'] ?? '').flatMap(([found, value]) => (found === key ? [value.replace(/^(["'])(.*)\1$/, '$2')] : []));

function hasNesting(container: Confined): boolean {
  const raw = rawLxcValues(container, 'lxc.apparmor.allow_nesting').at(-1);
  return raw === undefined ? isTrue(container.config['security.nesting']) : raw === '1';
}

/** Whether the profile limits mounts, signals and ptrace. */
export const isRestricted = (container: Confined): boolean =>
  (container.privileged && !hasNesting(container)) || rawLxcValues(container, 'lxc.apparmor.allow_nesting').at(-1) === '0';

/** @param hasNamespace Whether the container gets a policy namespace, in which it can load profiles of its own. */
export function containerRules(container: Confined, hasNamespace: boolean): ProfileRules {
  const restricted = isRestricted(container);
  return {
    always: [
      ...BASE,
      ...(restricted ? [...OWN_PROCESSES, ...RESTRICTED_MOUNTS.always] : UNRESTRICTED),
      ...kernelFileRules(container, hasNamespace),
      // The kernel looks up a name in the caller's own namespace, so the pattern cannot reach that of a different container.
      ...(hasNamespace ? [`change_profile -> ":${NAME_PREFIX}*:**",`, `change_profile -> ":${NAME_PREFIX}*://**",`] : []),
      ...usersRules(container),
    ],
    sinceParser4: ['userns,', 'mqueue,', 'io_uring,', ...(restricted ? RESTRICTED_MOUNTS.sinceParser4 : [])],
  };
}

function kernelFileRules(container: Confined, hasNamespace: boolean): string[] {
  const { privileged } = container;
  const nesting = hasNesting(container);
  const root = isRestricted(container) ? `/{,${SERVICE_ROOT.slice(1)}/}` : '/';
  const always = [
    `deny ${root}proc/{kcore,sysrq-trigger,acpi/**} rwklx,`,
    `deny ${root}proc/bus/** wklx,`,
    `deny ${root}sys/{firmware/efi/efivars/**,kernel/debug/{,**}} rwklx,`,
    ...(isRestricted(container) ? [`deny ${SERVICE_STAGE}/${allExcept(['dev/'])} rwklx,`] : []),
    ...(hasNamespace ? [] : [`deny ${root}sys/kernel/security/** wklx,`]),
  ];
  // The kernel keeps such a container from the host's settings, and its runtimes need all others.
  if (nesting && !privileged) return always;
  const sysctls = [...OWN_SYSCTLS, ...(privileged ? [] : ['fs/binfmt_misc/', 'user/'])];
  const sysFiles = [
    ...OWN_SYS_FILES,
    'kernel/security/apparmor/',
    ...(privileged ? [] : ['fs/bpf/']),
    // runc writes sysctls through a procfs that is mounted nowhere. AppArmor sees /proc/sys/net of that as /sys/net.
    ...(nesting ? OWN_SYSCTLS : []),
  ];
  return [...always, `deny ${root}proc/sys/${allExcept(sysctls)} wklx,`, `deny ${root}sys/${allExcept(sysFiles)} wklx,`];
}

/** As in LXC, an empty `lxc.apparmor.raw` removes the rules before it. */
function usersRules(container: Confined): string[] {
  const rules = [...rawRules(container.config), ...rawLxcValues(container, 'lxc.apparmor.raw')];
  return rules.slice(rules.lastIndexOf('') + 1);
}
