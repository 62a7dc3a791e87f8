/** `npm run bench:stacks`: `incus apply` of ten services whose image is cached, until all run. Stock Incus has nothing to compare with. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { TestDaemon } from '../fixtures/daemon.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { conditions, writeResult } from './results.js';

const [SERVICES, ROUNDS] = [10, 7];
const seconds = (ms = Number.NaN): string => `${(ms / 1000).toFixed(1)} s`;

const registry = await OciRegistry.start();
const daemon = await TestDaemon.start({ name: 'bench-stacks', environment: registry.environment });
const ok = (...args: string[]): string => daemon.ok(args, { client: 'ours', env: registry.environment });
try {
  registry.publish('box', '1');
  ok('storage', 'create', 'pool', 'btrfs', 'size=2GiB');
  ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool');
  const directory = join(daemon.dir, 'ten');
  const services = Array.from({ length: SERVICES }, (_, at) => `  s${at}: { image: "${new URL(registry.url).host}/box:1" }\n`);
  mkdirSync(directory);
  writeFileSync(join(directory, 'compose.yaml'), `services:\n${services.join('')}`);
  const round = (): number => {
    const beganMs = performance.now();
    ok('apply', '-f', directory);
    const tookMs = Math.round(performance.now() - beganMs);
    if (!ok('stack', 'list', '-f', 'csv').includes(`RUNNING,${SERVICES}/${SERVICES}`)) throw new Error('Not all services run');
    ok('stack', 'down', 'ten');
    return tookMs;
  };
  // It pulls the image.
  round();
  const times = Array.from({ length: ROUNDS }, round).sort((a, b) => a - b);
  const text = `## Stacks

\`npm run bench:stacks\`, ${ROUNDS} rounds. ${conditions()} The client applies a Compose file with ${SERVICES} services, a cached image and one network, on a \`btrfs\` pool.
All run after ${seconds(times[ROUNDS >> 1])} (worst ${seconds(times.at(-1))}). The target is 3 s.`;
  console.log(text);
  writeResult('stacks', text);
} finally {
  await daemon.dispose();
  await registry.stop();
}
