/**
 * `prepare.mjs STEP`: gives a host with nothing but Node and root what the tests need. Each step does nothing when its result is
 * already there. It prints a {@link Prepared} as JSON; messages go to standard error.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import {
  backupServers,
  stackServers,
  ensurePackages,
  ensureSubordinateIds,
  isDebian,
  newerHaproxy,
  newerLego,
  newerQemu,
  stockClient70,
  stockDaemon70,
  stockIncus,
  stockLxd,
  stockVariables,
  webServers,
} from '../debian.mjs';
import { fetchRestic, isNewEnough, RESTIC, RESTIC_MIN } from '../restic.mjs';
import { cache, isDebianRoot, NEWER_QEMU, root } from './place.mjs';
import { PREPARATIONS } from './preparations.mjs';
import { unpackWine } from './wine.mjs';

/**
 * @typedef {object} Prepared
 * @property {Record<string, string>} [environment] Variables for the tests.
 * @property {string[]} [unavailable] What cannot be tested on this host.
 */

const say = console.error;

/** A failure does not end the run: the tests that need the result report it. @param {string[]} script */
function make(...script) {
  return spawnSync(process.execPath, script, { cwd: root, stdio: ['ignore', 'ignore', 'inherit'] }).status === 0;
}

/** What a step does after its packages are installed. @type {Record<string, () => Prepared | Promise<Prepared> | void>} */
const STEPS = {
  'npm packages'() {
    if (existsSync(join(root, 'node_modules/jest'))) return;
    // node-gyp compiles one file at a time unless JOBS is set.
    const env = { JOBS: 'max', ...process.env };
    execFileSync('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error'], { cwd: root, env, stdio: ['ignore', 2, 2] });
  },
  'container packages'() {
    if (!isDebianRoot) return;
    ensureSubordinateIds(say);
    // Before an image is made, which would create it for root only: unprivileged containers run the stock programs in it.
    mkdirSync(cache, { recursive: true });
  },
  'stock programs'() {
    if (!isDebian()) return {};
    const [incus, client70, lxd] = [stockIncus(cache, say), stockClient70(cache, say), stockLxd(cache, say)];
    const wanted = { 'the comparisons with stock Incus': incus, 'the tests with the 7.0 client': client70, 'the move from LXD': lxd };
    return {
      environment: { ...stockVariables(incus), INCUS_STOCK_CLIENT_70: client70 ?? '' },
      unavailable: Object.entries(wanted).flatMap(([tests, found]) => (found ? [] : [`${tests} (no packages for this host)`])),
    };
  },
  'stock daemon 7.0'() {
    const daemon = process.env.INCUS_STOCK_DAEMON_70 || (isDebian() ? stockDaemon70(cache, say) : undefined);
    if (daemon === undefined) return { unavailable: ['the tests beside the 7.0 daemon (no packages for this host)'] };
    return { environment: { INCUS_STOCK_DAEMON_70: daemon } };
  },
  restic() {
    if (fetchRestic(say)) return { environment: { PATH: `${dirname(RESTIC)}${delimiter}${process.env.PATH}` } };
    return { unavailable: isNewEnough('restic') ? [] : [`the tests of backups (no restic ${RESTIC_MIN} or newer)`] };
  },
  'S3 server'() {
    return { unavailable: make('test/fixtures/garage.mjs') ? [] : ['the tests with an S3 server (could not download Garage)'] };
  },
  'backup servers'() {
    return { unavailable: isDebian() && backupServers(cache, say) ? [] : ['the backups over SFTP and REST (no packages for this host)'] };
  },
  'newer lego'() {
    return { unavailable: isDebian() && newerLego(cache, say) ? [] : ['the test of a newer lego (no package for this host)'] };
  },
  CRIU() {
    return { unavailable: make('tools/criu.mjs') ? [] : ['the tests with CRIU (no package for this host)'] };
  },
  'stack servers'() {
    return {
      unavailable: isDebian() && stackServers(cache, say) ? [] : ['the stacks of PostgreSQL, Redis and nginx (no packages for this host)'],
    };
  },
  // Tests run in their own network namespace and cannot reach the mirror.
  'container image'() {
    make('test/fixtures/images/debian.mjs', '--compression', 'gz');
  },
  'VM image'() {
    if (process.arch === 'x64') make('tools/virtual-machine-image.mjs');
  },
  'Debian hosts'() {
    for (const release of (process.env.INCUS_TEST_RELEASES ?? 'bookworm').split(',')) make('test/installed/base.mjs', release);
  },
  'Debian 13 host'() {
    make('test/installed/base.mjs', 'trixie');
  },
  'build hosts'() {
    make('test/installed/builder.mjs');
  },
  'packaged Node'() {
    if (!make('tools/package/prefetch.mjs')) throw new Error('Could not prepare the Node that the packages ship');
  },
  'released packages'() {
    make('test/installed/released.mjs');
  },
  'previous release'() {
    make('test/fixtures/released-daemon.mjs');
  },
  'web servers'() {
    if (webServers(cache, say) === undefined) throw new Error('nginx and Apache could not be unpacked');
  },
  'HAProxy 3'() {
    if (newerHaproxy(cache, 'trixie', say) === undefined) throw new Error('Debian 13 has no HAProxy for this host');
  },
  'other QEMUs'() {
    for (const [name, suite] of Object.entries(NEWER_QEMU))
      if (newerQemu(cache, suite, say) === undefined) throw new Error(`Debian ${suite} has no QEMU for this host, which ${name} needs`);
    make('tools/virtual-machine-image.mjs', '--arm64');
  },
  'Debian VM image'() {
    make('test/fixtures/images/debian-machine.mjs');
    make('test/fixtures/images/debian-cloud.mjs');
    make('test/fixtures/images/debian-without-virtio.mjs');
    make('test/fixtures/images/debian-from-proxmox.mjs');
  },
  'Docker image'() {
    make('test/fixtures/images/debian-docker.mjs');
  },
  'git and npm image'() {
    make('test/fixtures/images/debian-git-npm.mjs');
  },
  'emulated hosts'() {
    make('test/storage/machine-image.mjs', '--all');
  },
  'real host'() {
    if (process.arch === 'x64') make('test/real-host/disk.mjs');
  },
  async 'Windows client'() {
    const wine = isDebian() ? unpackWine(cache, say) : undefined;
    if (wine === undefined) return { unavailable: ['the tests of the Windows client (no Wine for this host)'] };
    // It loads npm packages, which an earlier step installs.
    const { packClientExecutables } = await import('../package/client-program.mjs');
    const [executable] = packClientExecutables(join(root, '.build/windows-client'), ['windows-x64.exe']);
    return { environment: { INCUS_TEST_WINE: wine, INCUS_TEST_WINDOWS_CLIENT: executable?.file ?? '' } };
  },
  Ansible() {
    make('test/fixtures/ansible.mjs');
  },
};

const step = PREPARATIONS.find(({ name }) => name === process.argv[2]);
if (step === undefined) throw new Error(`Name one of these steps: ${PREPARATIONS.map(({ name }) => name).join(', ')}`);
if (isDebianRoot && step.installs !== undefined) ensurePackages(step.installs, say);
console.log(JSON.stringify((await STEPS[step.name]?.()) ?? {}));
