import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { View } from '../../store/store.js';
import { hasBackupTables } from '../backup-repositories.repository.js';

/** For volumes and pools, whose services do not ask the daemon's version gate. An older member would refuse the whole object. @throws Fault */
export function refuseNewerKeys(view: View, config: ConfigMap): void {
  const key = Object.keys(config).find((name) => /^(volume\.)?backups\./.test(name) && config[name] !== '');
  if (key !== undefined && !hasBackupTables(view))
    throw invalid(`Cannot set ${key}: it needs version 0.2.0 with schema 21. Finish the upgrade of the cluster first`);
}
