/** `npm run bench:forks [-- --count 20 --mib 1024 --rounds 5]`: forks of a running container on btrfs, beside as many launches. */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../../tools/test/place.mjs';
import { Daemon, inParallel, median, timed } from './bench-daemon.mjs';
import { launch, prepareLaunches } from './full-server.mjs';
import { untilQuiet } from './rest.mjs';
import { conditionsWhenQuiet, writeResult } from './result-files.mjs';

const { values } = parseArgs({
  options: {
    count: { type: 'string', default: '20' },
    mib: { type: 'string', default: '1024' },
    rounds: { type: 'string', default: '5' },
    'no-write': { type: 'boolean' },
  },
});

const conditions = await conditionsWhenQuiet();
const daemon = new Daemon('fork', join(root, 'bin/incusd'), join(root, 'bin/incus'), '', '10.119.0');
const names = Array.from({ length: Number(values.count) }, (_, at) => `${daemon.name}${at}`);
const deleteAll = () => inParallel(names, 4, (name) => daemon.incus(['delete', '--force', name]));

await daemon.start();
try {
  await prepareLaunches(daemon);
  await daemon.incus(['launch', 'tiny', 'parent']);
  const fill = `printf '%032d\\n' 1 >/etc/machine-id; for n in $(seq ${values.mib}); do head -c 1048576 /dev/urandom >/data$n; done; sync`;
  await daemon.incus(['exec', 'parent', '--', 'sh', '-ec', fill]);
  const launches = [];
  const forks = [];
  for (let round = 0; round < Number(values.rounds); round++) {
    launches.push((await launch(daemon, 0, names.length)).seconds);
    await deleteAll();
    await untilQuiet();
    forks.push((await timed(() => daemon.incus(['fork', 'parent', ...names]))) / 1000);
    await deleteAll();
  }
  const text = `## Forks

\`npm run bench:forks\`, the median of ${values.rounds} rounds. ${conditions} BusyBox on btrfs and a bridge. The parent runs, and has synced its data.

| Until all run | Time |
|---|---|
| ${names.length} launches by parallel clients | ${median(launches).toFixed(2)} s |
| ${names.length} forks of a container with ${values.mib} MiB | ${median(forks).toFixed(2)} s |

The ratio is ${(median(forks) / median(launches)).toFixed(2)}. The target is 1.2.`;
  console.log(text);
  writeResult('forks', text);
} finally {
  await daemon.dispose();
}
