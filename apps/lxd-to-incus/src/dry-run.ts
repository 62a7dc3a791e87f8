import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { lostLocalKeys } from '@incus/db/takeover/conversion/changed-keys.js';
import { contentOf } from '@incus/db/takeover/content.js';
import { fileSystemFindings } from './files/file-systems.js';
import { type Finding, obstacle } from '@incus/db/takeover/finding.js';
import { inspect } from './checks/inspect.js';
import { requireOvn } from './ovn/overlay-networks.js';
import { clonedSnapshots, ownerFindings, shiftedInCeph, shiftedTrees } from './host/shifted-owners.js';
import { socketUsers } from './checks/socket-users.js';
import { readSource, type SourceServer } from './host/source-server.js';

import { convert } from './database/convert.js';
import { overlayNetworks } from '@incus/db/takeover/ovn-networks.js';
import { remotePoolFindings } from '@incus/db/takeover/remote-pools.js';
import { close, nodeOf, type TakeoverSite } from './site.js';

/** Finds what the takeover would change, and what blocks it. Changes nothing. */
export async function dryRun(
  site: TakeoverSite,
  source: SourceServer,
): Promise<{ readonly findings: readonly Finding[]; readonly content: readonly string[] }> {
  const { global, local } = await readSource(source);
  // Only root may enter this directory: the database has secrets.
  const folder = mkdtempSync(join(tmpdir(), 'incus-takeover-'));
  const file = join(folder, 'look.db');
  const { paths } = site;
  const own = source.kind === 'lxd' && existsSync(paths.database) ? SourceDatabase.fromFile(paths.database) : undefined;
  try {
    const changes = convert(file, global, source, site.dir);
    const nodeId = nodeOf(global, source);
    const trees = shiftedTrees(global, nodeId, join(source.dir, 'storage-pools'));
    return {
      findings: [
        ...changes,
        ...lostLocalKeys(local),
        ...(await fileSystemFindings(source, site.dir, { source: global, own })),
        ...socketUsers(source.kind),
        ...(own === undefined ? [] : ownFindings(own)),
        ...(await overlayFindings(global, local)),
        ...(await inspect(file, source, paths, site.drivers, nodeId)),
        ...(source.isClustered ? remotePoolFindings(global, local) : []),
        ...clonedSnapshots(trees, global),
        ...shiftedInCeph(trees, global),
        ...(await ownerFindings(trees, paths.sidecar)),
      ],
      content: contentOf(global),
    };
  } finally {
    rmSync(folder, { recursive: true });
    own?.close();
    close({ global, local });
  }
}

/** A pool without volumes, as "incus admin init" makes one, is no loss. */
function ownFindings(own: SourceDatabase): Finding[] {
  const names = contentOf(own).filter((name) => !name.startsWith('storage pool '));
  if (names.length === 0) return [];
  return [obstacle('this Incus', `is in use, and would be replaced: ${names.join(', ')}`, 'Export what you need, and delete it')];
}

async function overlayFindings(global: SourceDatabase, local: SourceDatabase): Promise<Finding[]> {
  if (overlayNetworks(global).length === 0) return [];
  const about = 'OVN networks';
  try {
    await requireOvn(global, local);
    return [];
  } catch (error) {
    return [obstacle(about, messageOf(error), 'Start OVN, or correct "network.ovn.northbound_connection" on the source')];
  }
}
