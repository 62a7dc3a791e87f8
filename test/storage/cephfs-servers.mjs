/** The CephFS part of a test cluster. */

/**
 * @import { TestCeph } from '../harness/ceph.js'
 */

const CAPS = ['mon', 'allow profile mds', 'mgr', 'allow profile mds', 'osd', 'allow *', 'mds', 'allow'];
const TRIES_MAX = 120;

/**
 * Creates a file system. A second metadata server stands by for one that a test creates.
 * @param {TestCeph} ceph
 * @param {string} name
 */
export async function addCephfs(ceph, name) {
  for (const server of ['mds.a', 'mds.b']) await ceph.addDaemon('ceph-mds', server, CAPS, '--mds-beacon-interval=1');
  const pools = [`${name}-meta`, `${name}-data`];
  for (const pool of pools) await ceph.run('ceph', 'osd', 'pool', 'create', pool, '8');
  await ceph.run('ceph', 'fs', 'new', name, ...pools);
  for (let tries = 0; tries < TRIES_MAX; tries++) if ((await ceph.run('ceph', 'mds', 'stat')).includes('up:active')) return;
  throw new Error(`No metadata server took the file system "${name}"`);
}
