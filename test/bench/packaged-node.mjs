/**
 * `packaged-node.mjs [--own-network] SCRIPT [ARGUMENT...]`: runs a benchmark, and every program that it starts, on the Node that the
 * packages ship. The files that fit only one Node are mounted over those of the checkout, in a mount namespace of its own.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { delimiter, dirname, join } from 'node:path';
import { LAUNCHED } from '../../tools/build/daemon-caches.mjs';
import { isRoot } from '../../tools/debian.mjs';
import { withScratch } from '../../tools/downloads/cache.mjs';
import { runtimeNode } from '../../tools/package/runtime.mjs';
import { HOME } from '../../tools/package/stage.mjs';
import { OWN_NETWORK, root } from '../../tools/test/place.mjs';
import { builtPackages } from '../fixtures/debian-packages.mjs';

const FOR_ONE_NODE = ['apps/incus/dist/incus-main.cache', ...LAUNCHED.map((name) => `apps/incusd/dist/${name}.cache`)];
const MOUNT = `for file in ${FOR_ONE_NODE.join(' ')}; do mount --no-mtab --bind "$0/$file" "$file"; done; exec "$@"`;

const args = process.argv.slice(2);
const command = args[0] === '--own-network' ? [...OWN_NETWORK, 'node', ...args.slice(1)] : ['node', ...args];
const namespaces = isRoot() ? ['--mount'] : ['--mount', '--map-current-user', '--keep-caps'];
const env = { ...process.env, PATH: `${dirname(runtimeNode())}${delimiter}${process.env.PATH}` };

// The terminal also interrupts the benchmark, which then cleans up.
process.on('SIGINT', () => undefined);
withScratch((unpacked) => {
  for (const path of builtPackages()) execFileSync('dpkg-deb', ['--extract', path, unpacked]);
  const mounted = ['sh', '-ec', MOUNT, join(unpacked, HOME), ...command];
  process.exitCode = spawnSync('unshare', [...namespaces, ...mounted], { cwd: root, env, stdio: 'inherit' }).status ?? 1;
});
