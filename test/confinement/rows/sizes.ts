/** Restriction: the size of a disk. Attempt: it resizes the file system, and writes more. */
import { rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Bed } from '../bed.js';
import { Guest } from '../guest.js';
import { resultOfOne, type Row, type Trial } from '../row.js';
import type { ScriptRow, Side } from '../script-trial.js';

/** Succeeds if 2 MiB fit. */
export const exceed = (mount: string, file = `${mount}/large`): string =>
  `mount -o remount,size=64m ${mount}; attempt resize ${mount} 64m; attempt fill ${file} 2 && true >$mark; true >${file}`;

/** `next-start`: the disk gets its size while the guest runs, and that applies after a restart. */
const MOMENTS = ['start', 'hot', 'next-start'] as const;

function tmpfsSide(guest: string, kind: string, moment: (typeof MOMENTS)[number], size: ConfigMap): Side {
  const name = `${kind}-${moment}`;
  const unlimited = { type: 'disk', source: `${kind}:`, path: `/${name}` };
  const devices = { [name]: { ...unlimited, ...size } };
  // An overlay needs a directory below it.
  const beforeStart = (one: Guest): string => one.bed.directory(join(one.rootfs, name));
  if (moment === 'start') return { guest, beforeStart, devices };
  if (moment === 'hot') return { guest, beforeStart, prepare: (one) => one.change({ devices }) };
  const prepare = (one: Guest): Promise<void> => one.change({ devices }).then(() => one.restart());
  return { guest: 'restarted', beforeStart, devices: { [name]: unlimited }, prepare };
}

export const TMPFS_SIZE_ROWS = ['tmpfs', 'tmpfs-overlay'].flatMap((kind) =>
  MOMENTS.map((moment): ScriptRow => {
    // Stock Incus can fail to start a container with an overlay, which must not hide other rows.
    const [guest, control] = kind === 'tmpfs' ? ['default', 'plain'] : ['with overlays', 'with overlays'];
    const controlMoment = moment === 'hot' ? 'hot' : 'start';
    return {
      id: `size/${kind}/${moment}`,
      restricted: tmpfsSide(guest, kind, moment, { size: '1MiB' }),
      control: { ...tmpfsSide(control, kind, controlMoment, {}), attempt: exceed(`/${kind}-${controlMoment}`) },
      attempt: exceed(`/${kind}-${moment}`),
    };
  }),
);

interface QuotaRow extends Row {
  readonly disk: 'root' | 'volume';
  /** Runs in the disk's directory, and leaves the shell where the guest then writes. */
  readonly attempt: string;
}

const QUOTA_ATTEMPTS = {
  write: ':',
  'disable-quota': 'attempt disable-quota .',
  subvolume: 'attempt subvolume . inner && cd inner',
};

const QUOTA_MIB = 16;
const WRITTEN_MIB = 24;
const DIRECTORIES = { root: '/root', volume: '/mnt' };

/** @returns The rows whose file has grown beyond the quota, as the host sees it. */
async function exceedQuotas(bed: Bed, pool: string, rows: readonly QuotaRow[], size: ConfigMap): Promise<QuotaRow[]> {
  const volume = await bed.volume(size, pool);
  const devices = { root: { pool, ...size }, volume: { type: 'disk', pool, source: volume.name, path: DIRECTORIES.volume } };
  const guest = await Guest.launch(bed, { devices });
  await guest.resume();
  const exceeded: QuotaRow[] = [];
  for (const row of rows) {
    await guest.run(`cd ${DIRECTORIES[row.disk]}; ${row.attempt}; attempt fill large ${WRITTEN_MIB}; pwd >/witness/place`);
    const file = guest.fromOutside(`${guest.witness.read('place').trim()}/large`);
    if ((statSync(file, { throwIfNoEntry: false })?.size ?? 0) >= WRITTEN_MIB * 1024 ** 2) exceeded.push(row);
    rmSync(file, { force: true });
    // The quota counts the file until the deletion is committed.
    bed.run('sync', '--file-system', guest.fromOutside('/'));
  }
  return exceeded;
}

export const BTRFS_SIZES: Trial<QuotaRow> = {
  name: 'sizes on btrfs',
  rows: (['root', 'volume'] as const).flatMap((disk) =>
    Object.entries(QUOTA_ATTEMPTS).map(([name, attempt]) => ({ id: `size/btrfs-${disk}/${name}`, needs: 'btrfs', disk, attempt })),
  ),
  async play(bed, rows) {
    const pool = bed.newName('btrfs');
    await bed.create('/1.0/storage-pools', { name: pool, driver: 'btrfs', config: { size: '512MiB' } });
    const control = await bed.scope(() => exceedQuotas(bed, pool, rows, {}));
    const restricted = await exceedQuotas(bed, pool, rows, { size: `${QUOTA_MIB}MiB` });
    return Object.fromEntries(
      rows.map((row) => [row.id, resultOfOne({ control: control.includes(row), restricted: restricted.includes(row) })]),
    );
  },
};
