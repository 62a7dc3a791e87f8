/**
 * Synchronous calls, for `/proc`, `/sys` and small files that the daemon itself has named on the system disk. Never for a pool, a
 * guest's files, a log or a path that a user named: those need `files.ts`. `tools/layers/rules.mjs` lists who may import this.
 */
import * as fs from 'node:fs';
import { invariant } from '@incus/base/invariant.js';
import { mountOf } from './mount-table.js';

export { closeSync, type FSWatcher, fstatSync, fsyncSync, ftruncateSync, readSync, writeSync } from 'node:fs';

const POOL_OR_GUEST = /\/storage-pools\/.|^\/proc\/\d+\/(root|cwd)\b/;
const SHARE_TYPE = /^(fuse|fuse\.bindfs|nfs4?|cifs|ceph)$/;

/** Tests fail at a path that could stall, whether it does or not. On a server, that failure would be worse than the risk. */
function guarded<F extends (path: string, ...rest: never[]) => unknown>(call: F): F {
  if (process.env['INCUS_TEST_BLOCKING_CALLS'] !== '1') return call;
  return ((path, ...rest) => {
    const text = String(path);
    invariant(!POOL_OR_GUEST.test(text) && !SHARE_TYPE.test(mountOf(text)?.type ?? ''), `only a lane waits for ${text}`);
    return call(path, ...rest);
  }) as F;
}

export const appendFileSync = guarded(fs.appendFileSync);
export const chmodSync = guarded(fs.chmodSync);
export const existsSync = guarded(fs.existsSync);
export const mkdirSync = guarded(fs.mkdirSync);
export const mkdtempSync = guarded(fs.mkdtempSync);
export const openSync = guarded(fs.openSync);
export const readdirSync = guarded(fs.readdirSync);
export const readFileSync = guarded(fs.readFileSync);
export const readlinkSync = guarded(fs.readlinkSync);
export const renameSync = guarded(fs.renameSync);
export const rmSync = guarded(fs.rmSync);
export const statfsSync = guarded(fs.statfsSync);
export const statSync = guarded(fs.statSync);
export const symlinkSync = guarded(fs.symlinkSync);
export const unlinkSync = guarded(fs.unlinkSync);
export const writeFileSync = guarded(fs.writeFileSync);
export const watch = guarded(fs.watch);
