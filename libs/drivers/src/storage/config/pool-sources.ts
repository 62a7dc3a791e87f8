import type { PoolSource } from '@incus/api/server/drivers.js';

/** The choices that the guides of several drivers have. */

export const ON_DISK: PoolSource = {
  name: 'disk',
  label: 'An empty disk',
  fields: [{ key: 'source', label: 'Disk', type: 'disk', required: true }],
};

export const IN_LOOP_FILE: PoolSource = {
  name: 'loop',
  label: 'A new loop file',
  fields: [{ key: 'size', label: 'Size', type: 'size', placeholder: 'Automatic', hint: 'The file can grow later. A disk is faster.' }],
};

export const onExisting = (label: string, hint: string): PoolSource => ({
  name: 'existing',
  label,
  fields: [{ key: 'source', label: 'Source', type: 'text', required: true, hint }],
});
