/** What has configuration. */
type Subject = 'server' | 'instance' | 'device' | 'network';

const MAAS = 'removed together with MAAS support';
const MISSING = 'not implemented';
const FAN = 'removed together with Fan networking';

/** The server keys that kept a former default in release 0.5.0, and what to use instead. Schema step 27 deletes their rows. */
export const REMOVED_SETTINGS = {
  'apply.down_deletes_files': 'use "incus stack down --volumes"',
  'apply.exact': 'use "incus apply --exact"',
  'apply.keep_init': 'give a service "init: true" and "tty: true"',
  'apply.keep_roots': 'give a service the key user.compose.recreate=false',
  'apply.plain_names': 'a stack keeps its names until "incus stack down"',
  'apply.rewind_all': 'give a service the key user.compose.rollback=restore',
  'apply.separate_services': 'give a service its own placement.label',
  'apply.share_routes': 'use the route option "shared"',
  'health.basic_status': 'fix the findings of "incus cluster health"',
  'ingress.private_visitors': 'use the route option "allow=any"',
  'instances.disk.any_options': 'leave out the mount options that have no effect',
  'instances.import.force': 'use "incus import --force" or the key user.import.force',
  'instances.keep_host_paths': 'give a disk the option source.backup=false',
  'notifications.always_resolved': 'let the receiver handle the state "closed"',
} as const;

/**
 * What the fork from LXD took away, and where users find it now; and keys of Incus 7.0 whose feature this server lacks.
 * By whole key, or by prefix when it ends in a dot.
 */
const REMOVED_KEYS: Readonly<Record<Subject, readonly (readonly [string, string])[]>> = {
  server: [
    ['core.trust_password', 'removed, use trust tokens'],
    ['candid.', 'removed, use OpenID Connect (oidc.*)'],
    ['rbac.', 'removed, use OpenFGA (openfga.*)'],
    ['maas.', MAAS],
    ['storage.linstor.', MISSING],
    ['storage.logs_volume', MISSING],
    ...Object.entries(REMOVED_SETTINGS).map(([key, instead]) => [key, `removed in 0.6.0, ${instead}`] as const),
  ],
  instance: [
    ['security.selinux.', MISSING],
    ['security.devlxd', 'removed, use security.guestapi'],
    ['security.devlxd.images', 'removed, use security.guestapi.images'],
    ['limits.network.priority', 'removed, use limits.priority of NICs'],
  ],
  device: [
    ['maas.', MAAS],
    ['vlan.tagged', `${MISSING} for this kind of NIC`],
  ],
  network: [
    ['bridge.mode', FAN],
    ['fan.', FAN],
    ['vlan.tagged', MISSING],
  ],
};

/** @returns What to add to the refusal of an unknown key: where to look instead, or nothing when it never was one. */
export function removalNote(subject: Subject, key: string): string {
  const found = REMOVED_KEYS[subject].find(([removed]) => (removed.endsWith('.') ? key.startsWith(removed) : key === removed));
  return found === undefined ? '' : ` (${found[1]})`;
}
