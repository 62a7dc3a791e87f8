import { join } from 'node:path';
import { test } from '@jest/globals';
import { build } from 'esbuild';
import { judge } from '../confinement/judge.js';
import { chosen } from '../confinement/play.js';
import { buildPrograms } from '../confinement/programs.js';
import type { Results } from '../confinement/row.js';
import { TRIALS_OF_ANY_DAEMON } from '../confinement/table.js';
import { ROOT } from '../harness/root.js';
import { quote } from './command.js';
import { WEB_IMAGE } from './registry.js';
import { scenario } from './scenario.js';
import { NODE_PACKAGE } from './server.js';

/** The guests of the table are meant to be denied. */
const expectedDenials = [/ profile="lxc-incus-(cf\w{6}-project\d+_)?cf\w{6}-/];

scenario('the table of test/confinement, under cgroup v2 and AppArmor', { from: 'initialized', expectedDenials }, (server) => {
  let results: Results = {};

  test('the table runs on the server, as one program', async () => {
    const outfile = server.emulator.path('confinement.mjs');
    const entryPoints = [join(ROOT, 'test/confinement/on-server.ts')];
    await build({ entryPoints, outfile, bundle: true, platform: 'node', format: 'esm', conditions: ['source'], logLevel: 'error' });
    const [table, ...programs] = await server.bring(outfile, ...buildPrograms(server.emulator.directory));
    const names = chosen(TRIALS_OF_ANY_DAEMON).map(({ name }) => name);
    const printed = await server.ok(`chmod +x ${programs.join(' ')}
      mkdir -p /var/tmp/logs
      export INCUS_CONFINEMENT_TRIALS=${quote(names.join(','))} INCUS_CONFINEMENT_LOGS=/var/tmp/logs
      $(dpkg -L ${NODE_PACKAGE} | grep '/node$') ${table} /var/tmp ${WEB_IMAGE}`);
    results = JSON.parse(printed) as Results;
  });

  judge(
    TRIALS_OF_ANY_DAEMON,
    () => results,
    (need) => need !== 'two CPUs',
  );
});
