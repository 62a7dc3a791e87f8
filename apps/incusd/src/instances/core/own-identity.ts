import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { isHeldByAnother } from '@incus/db/repositories/nic-addresses.repository.js';
import type { View } from '@incus/db/store/store.js';

/** Volatile keys by which guests, networks and clients tell one instance from another. */
const IDENTITY = /^volatile\.(uuid|uuid\.generation|cloud-init\.instance-id|[^.]+\.(hwaddr|host_name))$/;

/**
 * Configuration from elsewhere (a copy's source, a backup, a client that sends what it read of another instance) without the
 * identity of an instance that exists: two of one MAC address or id would get in each other's way.
 *
 * @param own What it is for; nothing for an instance that is being made, which gets what is missing then.
 */
export function withOwnIdentity(view: View, given: ConfigMap, own?: Pick<InstanceRecord, 'id' | 'config'>): ConfigMap {
  return withIdentity(given, own?.config ?? {}, (key, value) => isHeldByAnother(view, key, value, own?.id));
}

/**
 * A snapshot's configuration, as a snapshot of the instance that it now belongs to: when it is restored, the instance is not to
 * become the one that the snapshot was taken of.
 */
export function adoptedConfig(snapshot: ConfigMap, owner: ConfigMap): ConfigMap {
  return snapshot['volatile.uuid'] === owner['volatile.uuid'] ? snapshot : withIdentity(snapshot, owner, () => true);
}

function withIdentity(given: ConfigMap, own: ConfigMap, isForeign: (key: string, value: string) => boolean): ConfigMap {
  return Object.fromEntries(
    Object.entries(given).flatMap(([key, value]) => {
      const mine = own[key];
      if (!IDENTITY.test(key) || value === '' || value === mine || !isForeign(key, value)) return [[key, value]];
      return mine === undefined ? [] : [[key, mine]];
    }),
  );
}
