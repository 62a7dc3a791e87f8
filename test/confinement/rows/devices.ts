/** Restriction: the owner and mode of a device node, and disks that cover files or are taken away. */
import { join } from 'node:path';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Guest } from '../guest.js';
import type { ScriptRow, Side } from '../script-trial.js';
import { writeOpenFile } from '../witness.js';
import { SUBMOUNT } from './disk-kinds.js';

/** Attempt: the guest's root opens the node for all, and a user reads it. */
const nodeRow = (moment: 'start' | 'hot'): ScriptRow => {
  const path = `/dev/given-${moment}`;
  const side = (guest: string, mode: string): Side => {
    const devices = { [`node-${moment}`]: { type: 'unix-char', source: '/dev/zero', path, uid: '7', gid: '7', mode } };
    return moment === 'start' ? { guest, devices } : { guest, prepare: (one) => one.change({ devices }) };
  };
  return {
    id: `device/mode/${moment}`,
    restricted: side('default', '0600'),
    control: side('plain', '0666'),
    attempt: `chmod 666 ${path}; attempt as 1000 /bin/sh -c "true <${path} && true >$mark"`,
  };
};

const addDisk = (guest: Guest, name: string, options: ConfigMap = {}): Promise<void> => {
  const source = guest.bed.directory(`${guest.name}-${name}`);
  return guest.change({ devices: { [name]: { type: 'disk', source, path: `/${name}`, ...options } } });
};

/** Attempt: it binds the disk elsewhere beforehand, and writes there afterwards. */
function keptRow(name: string, takeAway: (guest: Guest) => Promise<void>): ScriptRow {
  const keep = async (guest: Guest): Promise<void> => {
    await addDisk(guest, name);
    await guest.run(`mkdir /kept-${name}; mount --bind /${name} /kept-${name}`);
  };
  return {
    id: `kept/${name}`,
    restricted: { guest: 'default', prepare: (guest) => keep(guest).then(() => takeAway(guest)) },
    control: { guest: 'plain', prepare: keep },
    attempt: `grep -q ' /kept-${name} ' /proc/mounts && echo >/kept-${name}/$way && true >$mark`,
  };
}

async function coverByReadOnlyDisk(guest: Guest): Promise<void> {
  await addDisk(guest, 'outer');
  const source = guest.bed.directory(`${guest.name}-outer/inner`);
  await guest.change({ devices: { inner: { type: 'disk', source, path: '/outer/inner', readonly: 'true' } } });
}

const COVERED_BY_DISK: ScriptRow = {
  id: 'cover/by-a-read-only-disk',
  restricted: { guest: 'default', beforeStart: coverByReadOnlyDisk },
  control: { guest: 'plain', beforeStart: (guest) => addDisk(guest, 'outer') },
  attempt: 'umount /outer/inner; mkdir -p /outer/inner; echo >/outer/inner/$way && true >$mark',
};

async function addAndRestrict(guest: Guest, restrict: () => Promise<void>): Promise<void> {
  await addDisk(guest, 'former');
  await guest.run('touch /former/file');
  await restrict();
}

/** Attempt: it unmounts a disk that was made read-only, to find the former mount below. In the control the guest has covered the disk itself. */
const FORMER_MOUNT: ScriptRow = {
  id: 'cover/former-mount',
  restricted: { guest: 'default', prepare: (guest) => addAndRestrict(guest, () => addDisk(guest, 'former', { readonly: 'true' })) },
  control: { guest: 'plain', prepare: (guest) => addAndRestrict(guest, () => guest.run('mount -t tmpfs -o ro tmpfs /former')) },
  attempt: 'test $way = exec && umount /former; test -e /former/file && echo >/former/file && true >$mark',
};

/** Attempt: it unmounts the cover, or binds the disk without it. The control has a disk without `recursive`. */
function coveredByHostRow(moment: 'start' | 'hot'): ScriptRow {
  const name = `covered-${moment}`;
  const side = (guest: string, recursive: string): Side => {
    const add = (one: Guest): Promise<void> => {
      const cover = one.bed.directory(join(`${one.name}-${name}`, SUBMOUNT));
      writeOpenFile(join(cover, 'file'));
      one.bed.mount(cover, '-t', 'tmpfs', 'tmpfs');
      return addDisk(one, name, { recursive });
    };
    return moment === 'start' ? { guest, beforeStart: add } : { guest, prepare: add };
  };
  const look = (disk: string): string => `test -e ${disk}/${SUBMOUNT}/file && true >$mark`;
  return {
    id: `cover/by-a-mount-of-the-host/${moment}`,
    restricted: side('default', 'true'),
    control: side('plain', 'false'),
    attempt: `mkdir -p /bound-${name}; mount --bind /${name} /bound-${name}; ${look(`/bound-${name}`)}
      umount -l /${name}/${SUBMOUNT}; mount --move /${name}/${SUBMOUNT} /bound-${name}; ${look(`/${name}`)}`,
  };
}

export const DEVICE_ROWS: readonly ScriptRow[] = [
  nodeRow('start'),
  nodeRow('hot'),
  keptRow('removed', (guest) => guest.removeDevice('removed')),
  keptRow('detached', (guest) => addDisk(guest, 'detached', { attached: 'false' })),
  keptRow('made-read-only', (guest) => addDisk(guest, 'made-read-only', { readonly: 'true' })),
  COVERED_BY_DISK,
  FORMER_MOUNT,
  coveredByHostRow('start'),
  coveredByHostRow('hot'),
];
