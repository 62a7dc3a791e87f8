/**
 * `npm run test:storage -- zfs lvm lvm-thick`: the suite of storage drivers for kinds of pools that the host's kernel may lack, in a
 * machine under QEMU. `--match TEXT` runs some cases only. `--record` notes a whole pass in passed.generated.json, for the page on
 * compatibility. Instead of the suite, `--tour` runs the installed daemon with containers on such pools, `--hardware` with USB and
 * PCI devices, `--exchange` beside a stock one, and `--takeover incus` or `--takeover lxd` has `lxd-to-incus` take such pools over and
 * give them back, after it was killed at each of its steps. `--speed` measures commands beside a stock daemon, for docs/reference/benchmarks.md.
 * `--zfs-peers` exchanges ZFS streams with a stock daemon, and runs containers with delegated datasets and in block mode.
 * The kinds `ceph` and `cephfs` get a Ceph cluster on this host; `--tour cephfs` and `--takeover incus ceph` have scripts of their own.
 * `--backups` backs up to a restic repository, and restores from it.
 * `--vsock` runs a virtual machine on the kernel's vhost-vsock and vhost-net, and `--apparmor` runs instances under their AppArmor profiles.
 * `--two-hosts` runs a cluster on `lvmcluster` in two machines with one disk.
 * `--failover` freezes and resumes a replicated container on ZFS, fails it over, and moves it back.
 * `--watchdog` lets the fence hold the kernel's software watchdog.
 * `--docker` runs Docker in a container, with AppArmor and only cgroup 2.
 * `--helpers` checks the limits of helper processes on cgroup 2.
 *
 * `npm run test:networks`: the installed daemon with networks for which the host's kernel may lack modules.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { copyFile, cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { CEPH_PACKAGES, ensurePackages, RUN_PACKAGES, stockIncus, TEST_PACKAGES, VIRTUAL_MACHINE_PACKAGES } from '../../tools/debian.mjs';
import { confirmInstallation } from '../../tools/test/consent.mjs';
import { cache } from '../fixtures/images/debian-tree.mjs';
import { bundleSuite } from './bundle.mjs';
import { enterOwnNetwork, withCephOutside } from './ceph-machine.mjs';
import { addCephfs } from './cephfs-servers.mjs';
import { LEAN, runInMachine } from './machine.mjs';
import { machineImage } from './machine-image.mjs';
import { compareSpeed } from './speed.mjs';
import {
  apparmorInMachine,
  backupsInMachine,
  dockerInMachine,
  exchangeInMachine,
  failoverInMachine,
  hardwareInMachine,
  helpersInMachine,
  networksInMachine,
  takeoverInMachine,
  tourInMachine,
  vsockInMachine,
  watchdogInMachine,
  zfsPeersInMachine,
} from './tour.mjs';
import { twoHosts } from './two-hosts.mjs';

/**
 * @import { Versions } from './machine-image.mjs'
 */

const root = join(import.meta.dirname, '../..');
const NOTED = join(import.meta.dirname, 'passed.generated.json');
/** These get a machine each: cases cut the network to Ceph, and lvmlockd changes how LVM works for the whole host. */
const ALONE = ['ceph', 'cephfs', 'lvmcluster'];
/** Under emulation, on a busy machine. */
const LIMIT_MS = 3 * 3600 * 1000;
/** @type {Record<string, string[]>} */
const MODULES = {
  btrfs: ['btrfs'],
  zfs: ['zfs'],
  lvm: ['dm-mod', 'dm-thin-pool'],
  'lvm-thick': ['dm-mod'],
  lvmcluster: ['dm-mod', 'dm-snapshot'],
  cephfs: ['ceph'],
  ceph: ['rbd'],
};

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    match: { type: 'string', default: '' },
    yes: { type: 'boolean', default: false },
    record: { type: 'boolean', default: false },
    tour: { type: 'boolean' },
    backups: { type: 'boolean' },
    networks: { type: 'boolean' },
    hardware: { type: 'boolean' },
    apparmor: { type: 'boolean' },
    'two-hosts': { type: 'boolean' },
    docker: { type: 'boolean' },
    helpers: { type: 'boolean' },
    vsock: { type: 'boolean' },
    failover: { type: 'boolean' },
    watchdog: { type: 'boolean' },
    exchange: { type: 'boolean' },
    takeover: { type: 'string' },
    'zfs-peers': { type: 'boolean' },
    speed: { type: 'boolean' },
    'no-write': { type: 'boolean' },
  },
});
const kinds = positionals.length > 0 ? positionals : ['zfs', 'lvm', 'lvm-thick'];
const cephPackages = kinds.some((kind) => kind.startsWith('ceph')) ? CEPH_PACKAGES : [];
const packages = [...RUN_PACKAGES, ...VIRTUAL_MACHINE_PACKAGES, ...TEST_PACKAGES, ...cephPackages];
await confirmInstallation(packages, values);
ensurePackages(packages);

if (values.takeover !== undefined) {
  const pools = positionals.length > 0 ? positionals : ['zfs', 'lvm'];
  process.exit((await takeoverInMachine(values.takeover, pools, modulesOf(pools), values.match)) ? 0 : 1);
}
if (values.networks) process.exit((await networksInMachine(positionals)) ? 0 : 1);
if (values.backups) process.exit((await backupsInMachine(kinds, modulesOf(kinds))) ? 0 : 1);
if (values.tour) process.exit((await tourInMachine(kinds, modulesOf(kinds))) ? 0 : 1);

if (values['zfs-peers']) process.exit((await zfsPeersInMachine(positionals)) ? 0 : 1);
if (values.speed) {
  const pools = positionals.length > 0 ? positionals : ['zfs', 'lvm'];
  process.exit((await compareSpeed(pools, modulesOf(pools))) ? 0 : 1);
}
if (values.apparmor) process.exit((await apparmorInMachine(positionals)) ? 0 : 1);
if (values['two-hosts']) process.exit((await twoHosts(positionals)) ? 0 : 1);
if (values.docker) process.exit((await dockerInMachine()) ? 0 : 1);
if (values.failover) process.exit((await failoverInMachine()) ? 0 : 1);
if (values.watchdog) process.exit((await watchdogInMachine()) ? 0 : 1);
if (values.helpers) process.exit((await helpersInMachine()) ? 0 : 1);
if (values.vsock) process.exit((await vsockInMachine()) ? 0 : 1);
if (values.hardware) process.exit((await hardwareInMachine()) ? 0 : 1);

if (values.exchange) {
  stockIncus(cache);
  process.exit(
    (await exchangeInMachine(join(cache, 'stock-incus'), positionals.length > 0 ? positionals : ['backups', 'copies', 'images', 'starts']))
      ? 0
      : 1,
  );
}

if (kinds.includes('zfs')) await machineImage('storage');
if (kinds.some((kind) => kind.startsWith('ceph'))) await enterOwnNetwork();
/** @type {string[]} */
const failed = [];
/** @type {Map<string, number>} */
const passed = new Map();
const machines = [kinds.filter((kind) => !ALONE.includes(kind)), ...kinds.filter((kind) => ALONE.includes(kind)).map((kind) => [kind])];
for (const together of machines) if (together.length > 0) await runSuite(together);
console.log(`${[...passed.values()].reduce((sum, count) => sum + count, 0)} passed, ${failed.length} failed`);
process.exitCode = failed.length === 0 ? 0 : 1;

/** In one machine. @param {readonly string[]} together */
async function runSuite(together) {
  const needsCeph = together.some((kind) => kind.startsWith('ceph'));
  const image = together.includes('zfs') ? 'storage' : 'shared';
  const payload = await mkdtemp(join(tmpdir(), 'incus-ts-payload-'));
  try {
    await fill(payload, together);
    /** @type {Versions} */
    const versions = JSON.parse(await readFile(join(await machineImage(image), 'versions.json'), 'utf8'));
    /** @param {string} line */
    const onLine = (line) => {
      if (!line.startsWith('{"kind"')) return console.log(line);
      /** @type {{ kind: string, name?: string, seconds?: number, error?: string, isEnd?: boolean }} */
      const { kind, name, seconds, error, isEnd } = JSON.parse(line);
      if (isEnd) {
        if (values.record && values.match === '' && !failed.includes(kind)) note(kind, versions);
        return;
      }
      console.log(
        `${error === undefined ? 'passed' : 'FAILED'}  ${kind}: ${name} (${seconds} s)${error === undefined ? '' : `\n${error}`}`,
      );
      if (error === undefined) passed.set(kind, (passed.get(kind) ?? 0) + 1);
      else failed.push(kind);
    };
    const machine = { ...LEAN, image, payload, command: 'suite', modules: modulesOf(together), limitMs: LIMIT_MS };
    const outcome = await (needsCeph
      ? withCephOutside(async (outside) => {
          if (together.includes('cephfs')) await addCephfs(outside.ceph, 'suite');
          await outside.fill(payload);
          return runInMachine({ ...machine, hardware: [...LEAN.hardware, ...outside.hardware] }, onLine);
        })
      : runInMachine(machine, onLine));
    if (outcome.status !== 0) {
      console.log(outcome.console.slice(-4000));
      throw new Error(`The machine ended ${outcome.status === undefined ? 'before the suite did' : `with status ${outcome.status}`}`);
    }
  } finally {
    await rm(payload, { recursive: true, force: true });
  }
}

/** @param {readonly string[]} names */
function modulesOf(names) {
  return names.flatMap((kind) => MODULES[kind] ?? []);
}

/**
 * Copies everything that the VM needs from the repository and the host.
 * @param {string} folder
 * @param {readonly string[]} together
 */
async function fill(folder, together) {
  await bundleSuite(join(folder, 'suite.mjs'));
  await copyFile(process.execPath, join(folder, 'node'));
  await copyFile(join(root, '.build/native/incus-sidecar'), join(folder, 'incus-sidecar'));
  for (const name of ['koffi', `@koromix/koffi-linux-${process.arch}`])
    await cp(join(root, 'node_modules', name), join(folder, 'node_modules', name), { recursive: true });
  const made = join(folder, 'image');
  await mkdir(made);
  const script = join(root, 'test/fixtures/images/busybox.mjs');
  const { fingerprint, metadataPath } = JSON.parse(
    execFileSync(process.execPath, [script, '--out', made, '--compression', 'gz'], { encoding: 'utf8' }),
  );
  const image = { fingerprint, metadataPath: metadataPath.replace(folder, '/payload') };
  await writeFile(
    join(folder, 'order.json'),
    JSON.stringify({ kinds: together, match: values.match, sidecar: '/payload/incus-sidecar', image }),
  );
  // Pools need more room than memory has.
  const suite = 'TMPDIR=/mnt exec node suite.mjs suite "$(cat order.json)"\n';
  await copyFile(join(import.meta.dirname, 'lvmlockd.sh'), join(folder, 'lvmlockd.sh'));
  await writeFile(join(folder, 'suite'), together.includes('lvmcluster') ? `WITHOUT_UDEV=1 bash lvmlockd.sh 1 && ${suite}` : suite);
}

/**
 * Records a passed pool kind at once, because the VM may crash before the others finish.
 * @param {string} kind
 * @param {Versions} versions
 */
function note(kind, versions) {
  const noted = existsSync(NOTED) ? JSON.parse(readFileSync(NOTED, 'utf8')) : {};
  noted[kind] = { date: new Date().toISOString().slice(0, 10), cases: passed.get(kind), ...versions };
  const sorted = Object.fromEntries(Object.entries(noted).sort(([a], [b]) => (a < b ? -1 : 1)));
  writeFileSync(NOTED, `${JSON.stringify(sorted, null, 2)}\n`);
}
