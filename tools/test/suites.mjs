/** The stages of `npm test`. A stage starts when those it needs have ended; of the stages that could start, the first one does. */
import { newerQemu } from '../debian.mjs';
import { cache, NEWER_QEMU } from './place.mjs';

/**
 * @typedef {object} Stage
 * @property {string} name
 * @property {string[]} needs
 * @property {boolean} [isPreparation] A step of prepare.mjs. It runs only when a selected stage needs it.
 * @property {string[]} [command] A check that counts as one test.
 * @property {string[]} [projects] The jest projects whose tests it runs.
 * @property {string[]} [files] Only these files of the projects.
 * @property {boolean} [sharesProcesses] Its test files share a few processes instead of getting one each.
 * @property {() => string | undefined} [path] A directory to put at the front of PATH.
 * @property {Record<string, string>} [environment] Variables for its tests.
 * @property {boolean} [fast] Part of `npm run check`.
 * @property {boolean} [needsRoot]
 * @property {boolean} [onRequest] Runs only when `--only` names it.
 */

const SYSTEM_VM_TESTS = ['virtual-machines', 'machine-nvram-nbd', 'machine-cpus'].map((name) => `test/system/${name}.test.ts`);
const VM_TESTS = [
  ...SYSTEM_VM_TESTS,
  ...['disk-moments', 'machine-life', 'machine-moves', 'vm-arm64', 'vm-hardware', 'vm-saved-state'].map(
    (name) => `test/release/${name}.test.ts`,
  ),
];
const CONSOLE_TESTS = [
  ...['instances', 'login', 'screen'].map((name) => `test/system/console-${name}.test.ts`),
  ...['admin', 'resources'].map((name) => `test/release/console-${name}.test.ts`),
];
/** Not those that damage the embedded log, or that need a majority of members. */
const ETCD_TESTS = 'forming healing healing-lxc identity members moves objects openfga rejoin tour trust'
  .split(' ')
  .map((name) => `test/system/cluster-${name}.test.ts`);

/** @type {(name: string, ...needs: string[]) => Stage} */
const preparation = (name, ...needs) => ({ name, needs, isPreparation: true });
/** @type {(name: string, command: string[], ...needs: string[]) => Stage} */
const check = (name, command, ...needs) => ({ name, command, needs: ['npm packages', ...needs], fast: true });
/** @type {(name: string, ...needs: string[]) => Stage} */
const tests = (name, ...needs) => ({ name, projects: [name], needs: ['npm packages', 'build', ...needs] });
/** @type {(name: string, ...needs: string[]) => Stage} */
const hostTests = (name, ...needs) => ({ ...tests(name, 'types', 'restic', 'container image', 'VM image', ...needs), needsRoot: true });
/** @type {(...args: string[]) => string[]} */
const script = (...args) => ['npm', 'run', '--silent', ...args];

/** @type {Stage[]} */
export const STAGES = [
  preparation('compilers'),
  preparation('npm packages', 'compilers'),
  preparation('Debian packages', 'compilers'),
  preparation('stock programs', 'Debian packages'),
  preparation('restic', 'Debian packages'),
  preparation('S3 server'),
  preparation('backup servers', 'Debian packages'),
  preparation('container image', 'Debian packages'),
  preparation('VM image', 'stock programs'),
  preparation('Debian hosts', 'container image', 'npm packages'),
  preparation('released packages', 'Debian packages', 'npm packages', 'unit'),
  preparation('released daemon', 'Debian packages', 'npm packages', 'build'),
  preparation('other QEMUs', 'VM image'),
  preparation('Debian VM image', 'container image', 'other QEMUs', 'build'),
  preparation('Docker image', 'container image'),
  preparation('Ansible'),

  check('build', script('build'), 'Debian packages'),
  // The build brings node_modules in line with the lock file, so nothing else may use it before.
  check('types', script('types'), 'build'),
  check('lint', script('lint'), 'types'),
  check('layers', script('layers'), 'build'),
  check('generated', script('gen', '--', '--check'), 'build'),
  check('lock file', [process.execPath, 'tools/build/complete-lock.mjs', '--check']),

  { ...tests('unit', 'types', 'stock programs', 'restic'), sharesProcesses: true, fast: true },
  // The tests from here on spend part of their time waiting. Those that only compute come last and fill the gaps.
  hostTests('installed', 'Debian hosts', 'released packages'),
  tests('conformance', 'stock programs'),
  hostTests('system', 'released daemon', 'S3 server'),
  tests('simulation', 'Debian packages'),

  // Too slow for every change: `npm run test:release`.
  { ...hostTests('release', 'Debian VM image', 'Docker image', 'Ansible', 'S3 server', 'backup servers'), onRequest: true },
  { ...hostTests('etcd'), projects: ['system'], files: ETCD_TESTS, environment: { INCUS_TEST_LOG: 'etcd' }, onRequest: true },
  {
    ...hostTests('console'),
    projects: ['system', 'release'],
    files: CONSOLE_TESTS,
    environment: { INCUS_TEST_SCREENSHOTS: '.build/screenshots' },
    onRequest: true,
  },
  // On Debian 12 that is QEMU 7.2. The stage `release` has its other VM tests.
  { ...hostTests('qemu-host'), projects: ['system'], files: SYSTEM_VM_TESTS, onRequest: true },
  ...Object.entries(NEWER_QEMU).map(([name, suite]) => ({
    ...hostTests(name, 'other QEMUs'),
    projects: ['system', 'release'],
    files: VM_TESTS,
    path: () => newerQemu(cache, suite),
    onRequest: true,
  })),
];

/**
 * @param {{ only?: string[], fast: boolean, isRoot: boolean }} choice
 * @returns {Stage[]} The chosen stages and the preparations they need. `fast` prepares nothing.
 */
export function selectStages({ only, fast, isRoot }) {
  const chosen = STAGES.filter(
    (stage) => !stage.isPreparation && (only?.includes(stage.name) ?? (!stage.onRequest && (!fast || stage.fast))),
  );
  if (fast) return chosen;
  const needed = new Set(chosen.filter(({ needsRoot }) => isRoot || !needsRoot));
  // A set also iterates over what is added meanwhile.
  for (const { needs } of needed) for (const stage of STAGES) if (stage.isPreparation && needs.includes(stage.name)) needed.add(stage);
  return STAGES.filter((stage) => chosen.includes(stage) || needed.has(stage));
}
