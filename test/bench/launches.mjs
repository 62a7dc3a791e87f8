/**
 * `npm run bench:launches [-- COUNT]`: many launches, and the first scrape after a minute at rest, beside stock Incus 7.0.2 and
 * the previous release. Each daemon has the host to itself. It only prints.
 */
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { stockClient70, stockDaemon70 } from '../../tools/debian.mjs';
import { root } from '../../tools/test/place.mjs';
import { Daemon, timed } from './bench-daemon.mjs';
import { launch, prepareLaunches } from './full-server.mjs';
import { conditionsWhenQuiet } from './result-files.mjs';

const REST_MS = 60_000;

const [released, count = '200'] = process.argv.slice(2);
const cache = process.env.INCUS_TEST_CACHE ?? '/var/cache/incus-ts-tests';
const [stockDaemon, stockClient] = [stockDaemon70(cache), stockClient70(cache)];
if (!released) throw new Error('Use "npm run bench:launches"');
if (stockDaemon === undefined || stockClient === undefined) throw new Error('Run: node tools/test/prepare.mjs "stock daemon 7.0"');

console.log(await conditionsWhenQuiet());
const ours = await measure(new Daemon('ours', join(root, 'bin/incusd'), join(root, 'bin/incus'), '', '10.119.0'), REST_MS);
const former = await measure(new Daemon('former', join(released, 'bin/incusd'), join(root, 'bin/incus'), '', '10.119.16'), 0);
const stock = await measure(new Daemon('stock', stockDaemon, stockClient, '', '10.119.8'), REST_MS);
print('main thread for one launch, beside the previous release', 'ms', ours.mainMs, former.mainMs, 1.1);
print(`launch of ${count} containers, beside stock`, 's', ours.seconds, stock.seconds, 0.25);
print('first scrape after a minute at rest, beside stock', 'ms', ours.scrapeMs, stock.scrapeMs, 0.5);

/** @param {Daemon} daemon @param {number} restMs */
async function measure(daemon, restMs) {
  await daemon.start();
  try {
    await prepareLaunches(daemon);
    const launches = await launch(daemon, 0, Number(count));
    await pause(restMs);
    return { ...launches, scrapeMs: await timed(() => daemon.call('GET', '/1.0/metrics')) };
  } finally {
    await daemon.dispose();
  }
}

/** @param {string} label @param {string} unit @param {number} own @param {number} other @param {number} target */
function print(label, unit, own, other, target) {
  console.log(`${label}: ${own.toFixed(1)} ${unit} against ${other.toFixed(1)} = ${(own / other).toFixed(2)}x, target ≤ ${target}x`);
}
