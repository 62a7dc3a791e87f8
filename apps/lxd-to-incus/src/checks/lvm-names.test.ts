import { expect, test } from '@jest/globals';
import { pathOfName, volumeNameOf } from '@incus/drivers/storage/lvm/logical-volumes.js';
import { disksOf, FOLDERS } from '@incus/drivers/storage/layout/volume-layout.js';
import { looksLikeIso } from './lvm-names.js';

const pool = { name: 'p', driver: 'lvm', config: {}, path: '/p' };

/** With the endings that a stock server gives their logical volumes. */
const KINDS = [
  { type: 'container', contentType: 'filesystem', endings: [''] },
  { type: 'virtual-machine', contentType: 'block', endings: ['', '.block'] },
  { type: 'custom', contentType: 'filesystem', endings: [''] },
  { type: 'custom', contentType: 'block', endings: ['.block'] },
] as const;

test.each(KINDS)('exactly the names of a $type $contentType volume that the driver misreads are found', ({ endings, ...volume }) => {
  const folder = FOLDERS[volume.type];
  // Names of instances have no dots.
  const owners = volume.type === 'custom' ? ['default_', 'default_v/'] : ['v/'];
  for (const name of owners.flatMap((owner) => ['a', 'a.iso', 'a.block', 'a.iso.old'].map((last) => `${owner}${last}`))) {
    const isRead = endings.every((ending) => {
      const placed = ending === '' ? pool : disksOf(pool);
      const path = `${placed.path}/${folder}${name.includes('/') ? '-snapshots' : ''}/${name}`;
      const logical = `${folder}_${name.replace('/', '-')}${ending}`;
      return pathOfName(placed, logical) === path && volumeNameOf(placed, path) === logical;
    });
    expect([name, !looksLikeIso({ ...volume, name: name.split('/')[0] ?? '' })]).toEqual([name, isRead]);
  }
});
