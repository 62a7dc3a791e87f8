/**
 * `node tools/package/prefetch.mjs`: downloads what the Debian packages need, so that building and packing work offline.
 * The optional `incus-ts-criu` also needs `node tools/criu.mjs`.
 */
import { install } from '../downloads/install.mjs';
import { findPin } from '../downloads/pins.mjs';
import { fetchRestic } from '../restic.mjs';
import { runtimeNode } from './runtime.mjs';

if (findPin('quickjs') !== undefined) install('quickjs');
if (!fetchRestic(console.error)) throw new Error('Could not download restic');
runtimeNode();
