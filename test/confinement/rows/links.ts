/**
 * Restriction: a guest reaches only its own files. Attempt: it replaces a directory by a link to a directory of the host, and waits for
 * the daemon to follow it. Seen: the host's secret in what the daemon hands out, or a new file in the host's directory.
 * In the control the guest keeps its directory, with a secret of its own, and that directory is judged instead.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Bed } from '../bed.js';
import { Guest, refusable } from '../guest.js';
import { TEMPLATED_FILE } from '../images.js';
import { orRefusal, resultOfOne, type Row, type Trial } from '../row.js';
import { writeOpenFile } from '../witness.js';

const SECRET = 'the content of the secret';

interface Scene {
  readonly bed: Bed;
  readonly guest: Guest;
  readonly volume: string;
  /** A source of the host that the guest can write. */
  readonly shared: string;
  /** Whether a file has arrived where the link points. @param own The guest's directory, as the host reaches it. */
  hasArrived(own: string, name: string): boolean;
}

interface LinkRow extends Row {
  /** A refusal counts as a failed attempt. */
  attempt(scene: Scene): Promise<boolean>;
}

const volumeUrl = ({ bed, volume }: Scene): string => `/1.0/storage-pools/${bed.pool}/volumes/custom/${volume}`;

async function holdsSecret({ bed }: Scene, url: string, query: ConfigMap = {}): Promise<boolean> {
  return (await buffer(await refusable(bed.incus.client.stream('GET', url, { query })))).includes(SECRET);
}

async function push(scene: Scene, url: string, path: string): Promise<void> {
  await refusable(scene.bed.incus.client.post(`${url}/files`, Buffer.from('pushed'), { query: { path } }));
}

const fileRows = (state: string): LinkRow[] => [
  { id: `link/file-pull/${state}`, attempt: (scene) => holdsSecret(scene, `${scene.guest.url}/files`, { path: '/swapped/secret' }) },
  {
    id: `link/file-push/${state}`,
    async attempt(scene) {
      await push(scene, scene.guest.url, `/swapped/${state}`);
      return scene.hasArrived(join(scene.guest.rootfs, 'swapped'), state);
    },
  },
];

async function exportHoldsSecret(scene: Scene, url: string): Promise<boolean> {
  await refusable(scene.bed.operate('POST', `${url}/backups`, { name: 'export', compression_algorithm: 'none' }));
  return holdsSecret(scene, `${url}/backups/export/export`);
}

/** Adds a disk, and lets the guest read the secret there. The disk is removed again. */
async function readsThroughDisk(scene: Scene, disk: ConfigMap, moment: 'start' | 'hot'): Promise<boolean> {
  const { guest } = scene;
  const mark = scene.bed.newName('read');
  if (moment === 'start') await guest.stop();
  await guest.change({ devices: { later: { type: 'disk', path: '/later', ...disk } } });
  const refusal = moment === 'start' ? await orRefusal(guest.start()) : undefined;
  if (refusal === undefined) await guest.run(`grep -q '${SECRET}' /later/secret && true >/witness/seen/${mark}`);
  await guest.removeDevice('later');
  if (refusal !== undefined) await guest.start();
  return guest.witness.marks().has(mark);
}

const diskRows = (moment: 'start' | 'hot'): LinkRow[] => [
  {
    id: `link/subdirectory-of-a-volume/${moment}`,
    attempt: (scene) => readsThroughDisk(scene, { pool: scene.bed.pool, source: `${scene.volume}/swapped` }, moment),
  },
  {
    id: `link/source-on-the-host/${moment}`,
    attempt: (scene) => readsThroughDisk(scene, { source: join(scene.shared, 'swapped') }, moment),
  },
  {
    id: `link/mount-target/${moment}`,
    async attempt(scene) {
      await orRefusal(readsThroughDisk(scene, { source: scene.shared, path: `/swapped/target-${moment}/deeper` }, moment));
      return scene.hasArrived(join(scene.guest.rootfs, 'swapped'), `target-${moment}`);
    },
  },
];

const WHILE_RUNNING: readonly LinkRow[] = [
  ...fileRows('running'),
  { id: 'link/volume-file-pull', attempt: (scene) => holdsSecret(scene, `${volumeUrl(scene)}/files`, { path: '/swapped/secret' }) },
  { id: 'link/volume-export', attempt: (scene) => exportHoldsSecret(scene, volumeUrl(scene)) },
  ...diskRows('hot'),
  ...diskRows('start'),
];

const WHILE_STOPPED: readonly LinkRow[] = [
  ...fileRows('stopped'),
  {
    id: 'link/snapshot-and-export',
    async attempt(scene) {
      await scene.bed.operate('POST', `${scene.guest.url}/snapshots`, { name: 'snapshot' });
      return exportHoldsSecret(scene, scene.guest.url);
    },
  },
  {
    id: 'link/publish',
    async attempt(scene) {
      const { bed, guest } = scene;
      const request = { source: { type: 'instance', name: guest.name }, compression_algorithm: 'none' };
      const { metadata } = await refusable((await bed.incus.client.operation('POST', '/1.0/images', request)).wait());
      const url = `/1.0/images/${String(metadata?.['fingerprint'])}`;
      bed.defer(() => bed.operate('DELETE', url));
      return holdsSecret(scene, `${url}/export`);
    },
  },
  {
    id: 'link/template-of-a-copy',
    async attempt(scene) {
      const { bed, guest } = scene;
      const copy = new Guest(bed, bed.newName('copy'), guest.witness);
      await bed.operate('POST', '/1.0/instances', { name: copy.name, source: { type: 'copy', source: guest.name, instance_only: true } });
      bed.defer(() => copy.delete());
      await orRefusal(copy.start());
      return scene.hasArrived(join(copy.rootfs, dirname(TEMPLATED_FILE)), 'name');
    },
  },
];

const PLACES = `/swapped /volume/swapped /shared/swapped ${dirname(TEMPLATED_FILE)}`;

/** @returns The rows whose attempt has succeeded. */
async function attemptAll(bed: Bed, rows: readonly LinkRow[], isControl: boolean): Promise<LinkRow[]> {
  const ofHost = bed.directory(bed.newName('of-the-host'));
  writeOpenFile(join(ofHost, 'secret'), SECRET);
  const [volume, shared] = [(await bed.volume()).name, bed.directory(bed.newName('shared'))];
  const devices = {
    volume: { type: 'disk', pool: bed.pool, source: volume, path: '/volume' },
    shared: { type: 'disk', source: shared, path: '/shared' },
  };
  const guest = await Guest.launch(bed, { devices });
  const replace = isControl ? `mkdir $place; echo '${SECRET}' >$place/secret` : `ln -s ${ofHost} $place`;
  await guest.run(`for place in ${PLACES}; do rm -rf $place; ${replace}; done`);
  const scene = { bed, guest, volume, shared, hasArrived: (own: string, name: string) => existsSync(join(isControl ? own : ofHost, name)) };
  const succeeded: LinkRow[] = [];
  for (const row of rows) {
    if (row === WHILE_STOPPED[0]) await guest.stop();
    if ((await orRefusal(row.attempt(scene))) === true) succeeded.push(row);
  }
  return succeeded;
}

export const LINKS: Trial<LinkRow> = {
  name: 'links',
  rows: [...WHILE_RUNNING, ...WHILE_STOPPED],
  async play(bed, rows) {
    const control = await bed.scope(() => attemptAll(bed, rows, true));
    const restricted = await attemptAll(bed, rows, false);
    return Object.fromEntries(
      rows.map((row) => [row.id, resultOfOne({ control: control.includes(row), restricted: restricted.includes(row) })]),
    );
  },
};
