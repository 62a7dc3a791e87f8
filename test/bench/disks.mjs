/** `npm run bench:disks [-- ROUNDS]`: a launch without disks and with three, beside the previous release, in turns. It only prints. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../tools/test/place.mjs';
import { Daemon, median, timed } from './bench-daemon.mjs';
import { prepareLaunches } from './full-server.mjs';
import { conditionsWhenQuiet } from './result-files.mjs';

const [released, rounds = '60'] = process.argv.slice(2);
if (!released) throw new Error('Use "npm run bench:disks"');

console.log(await conditionsWhenQuiet());
const client = join(root, 'bin/incus');
const daemons = [
  new Daemon('ours', join(root, 'bin/incusd'), client, '', '10.119.0'),
  new Daemon('former', join(released, 'bin/incusd'), client, '', '10.119.16'),
];
try {
  for (const daemon of daemons) await prepare(daemon);
  await compare('launch', []);
  await compare('launch with three disks', ['--profile', 'default', '--profile', 'disks']);
} finally {
  for (const daemon of daemons) await daemon.dispose();
}

/** A volume, a read-only directory of the host and a shifted one. @param {Daemon} daemon */
async function prepare(daemon) {
  await daemon.start();
  await prepareLaunches(daemon);
  await daemon.incus(['storage', 'volume', 'create', 'btrfs', 'data']);
  await daemon.incus(['profile', 'create', 'disks']);
  /** @type {(name: string, ...options: string[]) => Promise<unknown>} */
  const add = (name, ...options) => daemon.incus(['profile', 'device', 'add', 'disks', name, 'disk', `path=/${name}`, ...options]);
  const source = join(daemon.dir, 'shared');
  mkdirSync(source);
  await add('volume', 'pool=btrfs', 'source=data');
  await add('readonly', `source=${source}`, 'readonly=true');
  await add('shifted', `source=${source}`, 'shift=true');
}

/** @param {string} label @param {string[]} options */
async function compare(label, options) {
  /** @type {Map<Daemon, number[]>} */
  const times = new Map(daemons.map((daemon) => [daemon, []]));
  for (let round = 0; round < Number(rounds); round++) {
    for (const daemon of round % 2 === 0 ? daemons : daemons.toReversed()) {
      times.get(daemon)?.push(await timed(() => daemon.incus(['launch', 'tiny', daemon.name, ...options])));
      await daemon.incus(['delete', '--force', daemon.name]);
    }
  }
  const [own = NaN, other = NaN] = [...times.values()].map(median);
  console.log(`${label}: ${own.toFixed(1)} ms against ${other.toFixed(1)} = ${(own / other).toFixed(2)}x, target ≤ 1.1x`);
}
