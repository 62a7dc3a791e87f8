#!/usr/bin/env node
/**
 * What the tests of the installed product start from, made once and kept in INCUS_TEST_CACHE: a Debian that boots, with the packages
 * that ours depend on fetched and not installed, for the booted system reaches no mirror.
 *
 *   base.mjs [bookworm|trixie] [MORE-PACKAGES...]
 *
 * Prints the directory of its root. It belongs to the cache: copy it to change it.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DAEMON_DEPENDENCIES } from '../../tools/package/debian.mjs';
import { cache, debianTree, exists, mirror, RECIPE, RELEASES } from '../fixtures/images/debian-tree.mjs';

const release = process.argv[2] ?? 'bookworm';
if (!(release in RELEASES)) throw new Error(`base.mjs: there are ${Object.keys(RELEASES).join(' and ')}`);
/** Dependencies of Debian's Incus package that our packages do not have. */
const INCUS_DEPENDENCIES = ['lxcfs', 'runit-helper', 'libsqlite3-0', 'libuv1'];
/** `dnsmasq` is the host's own service: the tests run it beside ours. */
const packages = [...DAEMON_DEPENDENCIES.map((wanted) => wanted.replace(/ .*/, '')), 'logrotate', 'dnsmasq', ...INCUS_DEPENDENCIES];
// The released packages have this host's Node, whose own builds need `libatomic1`.
packages.push('haproxy', 'libatomic1', ...process.argv.slice(3));
const recipe = createHash('sha256').update(packages.join()).digest('hex').slice(0, 8);
const base = join(cache, `installed-${release}-r${RECIPE}-${recipe}`);

if (!(await exists(base))) {
  const work = await mkdtemp(join(cache, '.installed-'));
  try {
    const root = join(work, 'root');
    execFileSync('cp', ['-a', await debianTree(release), root]);
    const resolver = join(root, 'etc/resolv.conf');
    await rename(resolver, `${resolver}.own`);
    await writeFile(resolver, await readFile('/etc/resolv.conf'));
    await writeFile(join(root, 'etc/apt/sources.list'), `deb ${mirror} ${release} main\n`);
    const get = 'apt-get -q update && apt-get -q -y --no-install-recommends --download-only install "$@"';
    execFileSync('chroot', [root, 'sh', '-ec', get, 'sh', ...packages], { stdio: ['ignore', 'ignore', 'inherit'] });
    await rename(`${resolver}.own`, resolver);
    await rename(root, base);
  } finally {
    await rm(work, { recursive: true, force: true });
  }
}
console.log(base);
