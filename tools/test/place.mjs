/** Where the tests run. */
import { join } from 'node:path';
import { isDebian, isRoot } from '../debian.mjs';

export const root = join(import.meta.dirname, '../..');
/** Images and stock programs, kept from one run to the next. */
export const cache = process.env.INCUS_TEST_CACHE ?? (isRoot() ? '/var/cache/incus-ts-tests' : join(root, '.build/test-cache'));
export const isDebianRoot = isRoot() && isDebian();
/** The suites that repeat the VM tests on a newer QEMU, with the Debian suite that has that version. */
export const NEWER_QEMU = { 'qemu-10': 'trixie', 'qemu-11': 'forky' };
/** Gives a process its own network and mount namespaces: tests do not disturb each other, and nothing they send leaves the host. */
export const OWN_NETWORK = ['unshare', '--net', '--mount', '--propagation=private', 'sh', 'tools/own-network.sh'];
