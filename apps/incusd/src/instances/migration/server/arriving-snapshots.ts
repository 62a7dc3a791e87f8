import type { DevicesMap } from '@incus/api/values/config-map.js';
import type { NewInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { DISK_SIZE_KEY, type MigratedSnapshot, type MigrationHeader } from '@incus/drivers/storage/transport/migration-messages.js';
import { clock } from '../../../core/clock.js';
import { offeredSnapshots } from '../../../storage/migration/negotiation.js';
import { type Destination, staysStateful } from '../../core/arriving-state.js';
import { snapshotTime } from '../../../storage/snapshots/compare-snapshots.js';

/** The rows of the snapshots in a migration header, without their instance. @throws Fault `invalid` */
export const arrivingSnapshots = (
  offer: MigrationHeader,
  pool: string,
  destination: Destination,
): Omit<NewInstanceSnapshot, 'instanceId'>[] =>
  offeredSnapshots(offer).map((snapshot) => {
    const { [DISK_SIZE_KEY]: _diskBytes, ...config } = snapshot.config;
    return {
      name: snapshot.name,
      createdAt: timeOf(snapshot.createdAtS, snapshot.createdAtFractionMs) ?? snapshotTime(clock.nowMs()),
      expiresAt: timeOf(snapshot.expiresAtS),
      stateful: staysStateful(snapshot, destination),
      description: '',
      config,
      devices: devicesOf(snapshot, pool),
    };
  });

/** A snapshot's own root disk moves to the pool of its instance. */
function devicesOf(snapshot: MigratedSnapshot, pool: string): DevicesMap {
  const devices = Object.fromEntries(Object.entries(snapshot.devices).map(([name, device]) => [name, { ...device }]));
  for (const device of Object.values(devices)) {
    const isRoot = device['type'] === 'disk' && device['path'] === '/' && (device['source'] ?? '') === '';
    if (isRoot) device['pool'] = pool;
  }
  return devices;
}

/** Go's zero time is before 1970, and means that the time is not set. */
const timeOf = (s: number, ms = 0): string | undefined => (s <= 0 ? undefined : new Date(s * 1000 + (ms % 1000)).toISOString());
