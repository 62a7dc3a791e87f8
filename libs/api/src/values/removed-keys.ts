/** What has configuration. */
type Subject = 'server' | 'instance' | 'device' | 'network';

const MAAS = 'removed together with MAAS support';
const FAN = 'removed together with Fan networking';

/** What the fork from LXD took away, and where users find it now. By whole key, or by prefix when it ends in a dot. */
const REMOVED_KEYS: Readonly<Record<Subject, readonly (readonly [string, string])[]>> = {
  server: [
    ['core.trust_password', 'removed, use trust tokens'],
    ['candid.', 'removed, use OpenID Connect (oidc.*)'],
    ['rbac.', 'removed, use OpenFGA (openfga.*)'],
    ['maas.', MAAS],
  ],
  instance: [
    ['security.devlxd', 'removed, use security.guestapi'],
    ['security.devlxd.images', 'removed, use security.guestapi.images'],
    ['limits.network.priority', 'removed, use limits.priority of NICs'],
  ],
  device: [['maas.', MAAS]],
  network: [
    ['bridge.mode', FAN],
    ['fan.', FAN],
  ],
};

/** @returns What to add to the refusal of an unknown key: where to look instead, or nothing when it never was one. */
export function removalNote(subject: Subject, key: string): string {
  const found = REMOVED_KEYS[subject].find(([removed]) => (removed.endsWith('.') ? key.startsWith(removed) : key === removed));
  return found === undefined ? '' : ` (${found[1]})`;
}
