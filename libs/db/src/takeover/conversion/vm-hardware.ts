import { VM_HARDWARE_KEY, type VmHardware } from '@incus/api/instances/vm-hardware.js';
import type { Connection } from '../../sqlite/connection.js';
import type { SourceDatabase } from '../source-database.js';
import type { SourceFacts } from '../source-facts.js';

/** The first version of the schema that only Incus 7 has. */
const SCHEMA_OF_7 = 77;

/** @param schema Decides for a source that is stopped, whose version is unknown. */
export function hardwareOfSource({ kind, version }: Pick<SourceFacts, 'kind' | 'version'>, schema: number): VmHardware {
  if (kind === 'lxd') return 'lxd';
  if (version === '') return schema >= SCHEMA_OF_7 ? 'incus-6.0.6' : 'incus-6.0.2';
  const [major = 0, minor = 0, patch = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  // Each change came in a monthly release and in a release of the LTS.
  if (major > 6 || minor >= 17 || (minor === 0 && patch >= 6)) return 'incus-6.0.6';
  if (minor === 16 || (minor === 0 && patch === 5)) return 'incus-6.0.5';
  return minor >= 5 || (minor === 0 && patch >= 2) ? 'incus-6.0.2' : 'incus-6.0.0';
}

/** Records on every VM and its snapshots which hardware its guest knows. */
export function keepVmHardware(taken: Connection, source: SourceDatabase, server: Pick<SourceFacts, 'kind' | 'version'>): void {
  const hardware = hardwareOfSource(server, Math.max(0, ...source.rows('schema').map((row) => Number(row['version']))));
  taken.run(
    'INSERT OR IGNORE INTO instances_config (instance_id, key, value) SELECT id, ?, ? FROM instances WHERE type = 1',
    ...[VM_HARDWARE_KEY, hardware],
  );
  taken.run(
    `INSERT OR IGNORE INTO instances_snapshots_config (instance_snapshot_id, key, value)
     SELECT s.id, ?, ? FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id WHERE i.type = 1`,
    ...[VM_HARDWARE_KEY, hardware],
  );
}
