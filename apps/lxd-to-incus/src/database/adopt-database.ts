import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { splitServerConfig } from '@incus/api/server/server-config.js';
import { serverConfigKey } from '@incus/api/server/server-config-keys.js';
import { invariant } from '@incus/base/invariant.js';
import { readExported } from '@incus/db/export/restored-file.js';
import { LocalStore } from '@incus/db/local/local-store.js';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { continueFrom } from '@incus/incusd-app/daemon/cluster-log/restore-database.js';
import type { Paths } from '@incus/incusd-app/core/config/settings.js';
import { loadOrCreateCertificate } from '@incus/incusd-app/core/member/certificate.js';

/** Installs the converted database for the next start of our daemon. */
export async function adoptDatabase(paths: Paths, file: string, local: SourceDatabase, hostName: string): Promise<void> {
  mkdirSync(dirname(paths.database), { recursive: true, mode: 0o700 });
  const own = LocalStore.open(paths.localDatabase, Date.now());
  own.updateConfig(localConfig(local));
  own.close();
  const identity = await loadOrCreateCertificate({ certificate: paths.serverCertificate, key: paths.serverKey }, hostName);
  const exported = readExported(file);
  const [self] = exported.members;
  invariant(self !== undefined, 'a database has the server that it belongs to');
  const places = { ...paths, raft: join(paths.databases, 'raft') };
  await continueFrom(places, file, exported, self, identity, { isClustered: false, givenUp: [] });
}

/** Addresses where the server listens. */
export function localConfig(local: SourceDatabase): Readonly<Record<string, string>> {
  const rows = local.rows('config').map((row) => [String(row['key']), String(row['value'] ?? '')] as const);
  const known = rows.filter(([key, value]) => value !== '' && serverConfigKey(key) !== undefined && !key.startsWith('cluster.'));
  return splitServerConfig(Object.fromEntries(known)).local;
}
