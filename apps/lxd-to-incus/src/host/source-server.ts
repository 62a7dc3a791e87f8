import { readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { clientOf, type DaemonPlace, runningDaemon, STOCK_UNITS } from './daemon-place.js';
import { hasForeignDatabase } from '@incus/incusd-app/core/config/foreign-state.js';
import { refuseOrphans } from './orphans.js';
import type { SourceFacts } from '@incus/db/takeover/source-facts.js';

/** The LXD or stock Incus that is taken over. */
export interface SourceServer extends SourceFacts {
  /** Such as `LXD 5.0.2`. */
  readonly label: string;
  /** Its name in the cluster. */
  readonly member: string;
  /** Undefined if it is stopped, as after our package has replaced its own. */
  readonly daemon: DaemonPlace | undefined;
}

interface Candidate extends Pick<SourceServer, 'kind' | 'dir'> {
  readonly units: readonly string[];
  readonly snap?: string;
}

interface SqlBatch {
  readonly Results: readonly { readonly rows: readonly (readonly [string])[] | null }[];
}

const LXD_UNITS = ['lxd.socket', 'lxd.service'];

/** In the order in which they are looked for. @param own Our state directory, which may be that of a stock Incus. */
const candidates = (own: string, lxdDir: string | undefined): Candidate[] => [
  ...(lxdDir === undefined || lxdDir === '' ? [] : [{ kind: 'lxd', dir: resolve(lxdDir), units: LXD_UNITS } as const]),
  { kind: 'lxd', dir: '/var/snap/lxd/common/lxd', units: ['snap.lxd.daemon.unix.socket', 'snap.lxd.daemon.service'], snap: 'lxd' },
  { kind: 'lxd', dir: '/var/lib/lxd', units: LXD_UNITS },
  { kind: 'incus', dir: own, units: STOCK_UNITS },
];

/**
 * @param own Our state directory.
 * @param lxdDir Where the operator says that LXD is.
 * @throws Fault `not-found`: there is none; `precondition`: its instances run, and it does not
 */
export async function findSource(own: string, lxdDir: string | undefined): Promise<SourceServer> {
  if (lxdDir !== undefined && lxdDir !== '' && !hasForeignDatabase(lxdDir))
    throw new Fault('not-found', `There is no database of LXD in ${lxdDir}. Correct LXD_DIR, or unset it`);
  const found = candidates(own, lxdDir).find(({ dir }) => hasForeignDatabase(dir));
  if (found === undefined)
    throw new Fault(
      'not-found',
      'No source server found: neither LXD nor a stock Incus has its state on this host. Set LXD_DIR if it is elsewhere',
    );
  const { kind, dir, units, snap } = found;
  const name = kind === 'lxd' ? 'LXD' : 'Incus';
  const daemon = await runningDaemon(join(dir, 'unix.socket'), units, snap);
  if (daemon === undefined) {
    refuseOrphans(name, dir);
    // Open segments of its log: it writes the file that we read only when it stops cleanly.
    if (readdirSync(join(dir, 'database/global')).some((file) => file.startsWith('open-')))
      throw new Fault('precondition', `${name} does not answer, and was not stopped cleanly. Start it, then run the command again`);
    const { global } = await readSource({ dir, daemon });
    const isClustered = global.rows('nodes').some((node) => node['address'] !== '0.0.0.0');
    global.close();
    if (isClustered) throw new Fault('precondition', `${name} does not run. Start it on all members of the cluster`);
    return { kind, dir, daemon, version: '', label: `${name} (stopped)`, isClustered, member: '' };
  }
  const { environment } = await clientOf(daemon).server();
  const version = environment?.server_version ?? '';
  return {
    kind,
    dir,
    daemon,
    version,
    label: `${name} ${version}`,
    isClustered: environment?.server_clustered ?? false,
    member: environment?.server_name ?? '',
  };
}

/** Everything that the source has in its databases: asked through its socket, or read from what it left when it stopped. */
export async function readSource({
  daemon,
  dir,
}: Pick<SourceServer, 'daemon' | 'dir'>): Promise<{ readonly global: SourceDatabase; readonly local: SourceDatabase }> {
  if (daemon === undefined) {
    const [global, local] = ['global/db.bin', 'local.db'].map((name) => SourceDatabase.fromFile(join(dir, 'database', name)));
    invariant(global !== undefined && local !== undefined, 'both were read');
    return { global, local };
  }
  const [global, local] = await Promise.all([
    SourceDatabase.fromQueries(sqlOf(daemon, 'global')),
    SourceDatabase.fromQueries(sqlOf(daemon, 'local')),
  ]);
  return { global, local };
}

/** Runs one statement in a database of the source, and returns the first column of each row. */
export type SourceSql = (query: string, signal?: AbortSignal) => Promise<readonly string[]>;

export function sqlOf(daemon: DaemonPlace, database: 'global' | 'local'): SourceSql {
  return async (query, signal) => {
    const { envelope } = await clientOf(daemon).raw<SqlBatch>('POST', '/internal/sql', { body: { database, query }, signal });
    return envelope.metadata.Results.flatMap(({ rows }) => rows ?? []).map(([first]) => first);
  };
}
