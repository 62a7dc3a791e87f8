import { randomBytes } from 'node:crypto';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import type { PoolSpec } from '../contract/specs.js';
import { featuresOf, OsdPool } from './osd-pool.js';

export const FORMAT_KEYS = ['ceph.rbd.features', 'ceph.osd.data_pool_name'];

/** Those that the kernel can map. */
const FEATURES = ['layering', 'striping', 'exclusive-lock', 'object-map', 'fast-diff', 'deep-flatten', 'data-pool'];

/** Checks what needs no OSD pool yet. @throws Fault `invalid` */
export async function checkFormat(pool: PoolSpec): Promise<void> {
  const features = featuresOf(pool.config);
  const unknown = features.find((feature) => !FEATURES.includes(feature));
  if (unknown !== undefined)
    throw invalid(`Invalid ceph.rbd.features: the kernel does not support ${quote(unknown)}. Choose from ${FEATURES.join(', ')}`);
  if (!features.includes('layering')) throw invalid('Invalid ceph.rbd.features: copies and snapshots need "layering"');
  const [data, { client }] = [pool.config['ceph.osd.data_pool_name'], new OsdPool(pool)];
  if (data && !(await client.json<string[]>('ceph', ['osd', 'pool', 'ls'])).includes(data))
    throw invalid(`Invalid ceph.osd.data_pool_name: OSD pool ${quote(data)} not found in Ceph cluster ${quote(client.cluster)}`);
}

/** Only Ceph knows which features go together, and whether a data pool allows overwrites. @throws Fault `invalid` */
export async function tryFormat(pool: PoolSpec): Promise<void> {
  await checkFormat(pool);
  const [osd, image] = [new OsdPool(pool), `staging_trial-${randomBytes(8).toString('hex')}`];
  await osd.create(image, 0).catch((error: unknown) => {
    if (error instanceof Fault && error.kind === 'unavailable') throw error;
    throw invalid(`Ceph cannot create images with this ${FORMAT_KEYS.join(' and ')}: ${messageOf(error)}`);
  });
  await osd.remove(image);
}
