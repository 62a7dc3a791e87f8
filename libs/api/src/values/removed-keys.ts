/** What has configuration. */
type Subject = 'server' | 'instance' | 'device' | 'network';

const MAAS = 'removed together with MAAS support';
const MISSING = 'not implemented';
const FAN = 'removed together with Fan networking';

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
