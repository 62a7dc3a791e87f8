/**
 * `npm run build`: compiles everything, builds the native helper, and bundles the programs. A bundle is rebuilt only if its inputs
 * have changed, or with `--force`. `--no-bundle` leaves the bundles out, for tests that load the compiled files.
 */
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { contentsFile } from './contents.mjs';
import { updateModules } from './modules.mjs';
import { Stamp } from './stamp.mjs';

const root = join(import.meta.dirname, '../..');

/** The client may not import these. Every other package counts as its input, so a new library needs no entry here. */
const SERVER_PACKAGES = ['apps/incusd', 'apps/lxd-to-incus', 'libs/cluster', 'libs/db', 'libs/drivers', 'libs/scheduler'];
const COMMON_INPUTS = [
  'bin',
  'tools/build',
  'tools/downloads',
  'package.json',
  'package-lock.json',
  'node_modules/.package-lock.json',
  'tsconfig.base.json',
];
const CONSOLE = 'apps/console';
const packages = ['apps', 'libs']
  .flatMap((parent) => readdirSync(join(root, parent)).map((name) => `${parent}/${name}`))
  .filter((path) => path !== CONSOLE);
const clientPackages = packages.filter((path) => !SERVER_PACKAGES.includes(path));

const BUNDLES = [
  {
    name: 'web console',
    script: 'bundle-console.mjs',
    contents: 'console',
    inputs: [CONSOLE, 'libs/base', 'libs/api', 'libs/client'],
    outputs: [`${CONSOLE}/dist/site/index.html`],
  },
  {
    name: 'command line',
    script: 'bundle-cli.mjs',
    contents: 'cli',
    inputs: clientPackages,
    outputs: ['incus.cjs', 'incus-main.cjs', 'incus-main.cache'].map((name) => `apps/incus/dist/${name}`),
  },
  {
    name: 'commands without Node',
    script: 'bundle-quick.mjs',
    contents: 'quick',
    inputs: clientPackages,
    outputs: ['incus-quick', 'incus-quick.code'].map((name) => `apps/incus/dist/${name}`),
  },
  {
    name: 'daemon',
    script: 'bundle-daemon.mjs',
    contents: 'daemon',
    inputs: packages,
    outputs: [
      'incusd.cjs',
      'incusd-main.cjs',
      'incusd-main.cache',
      'incusd-raft.cjs',
      'incusd-documents.cjs',
      'incusd-etcd.cjs',
      'incusd-webauthn.cjs',
      'incusd-smtp.cjs',
      'incusd-s3.cjs',
      'incusd-deputy.cjs',
      'incusd-parsers.cjs',
      'incusd-resolver.cjs',
      'lxd-to-incus.cjs',
    ].map((name) => `apps/incusd/dist/${name}`),
  },
  {
    name: 'manual',
    script: 'bundle-manual.mjs',
    inputs: ['README.md', 'CHANGELOG.md', 'docs', 'tools/docs'],
    outputs: ['apps/incusd/dist/manual'],
    withPages: true,
  },
];

if (!updateModules(root)) process.exit(1);
// The stamps are read before the compiler reads the sources.
const bundles = process.argv.includes('--no-bundle') ? [] : BUNDLES.map((bundle) => ({ ...bundle, stamp: stampOf(bundle) }));
step('types and code', ['node_modules/typescript/bin/tsc', '-b', 'apps/incusd', 'apps/incus', 'apps/lxd-to-incus']);
step('native helper', ['tools/build/native.mjs', ...process.argv.filter((flag) => flag === '--force')]);
for (const { name, script, stamp } of bundles) {
  if (stamp.isCurrent() && !process.argv.includes('--force')) {
    console.log(`build: ${name} up to date`);
    continue;
  }
  step(name, [`tools/build/${script}`]);
  stamp.save();
}

/** @param {(typeof BUNDLES)[number]} bundle */
function stampOf({ script, inputs, outputs, contents, withPages }) {
  return new Stamp(join(root, '.build/stamps', script.replace('.mjs', '')), {
    inputs: [...COMMON_INPUTS, ...inputs].map((path) => join(root, path)),
    outputs: [...outputs, ...(contents === undefined ? [] : [contentsFile(contents)])].map((path) => resolve(root, path)),
    settings: [process.version, process.arch, process.env.NODE_OPTIONS, process.env.CC, process.env.QUICKJS],
    withPages,
  });
}

/** @param {string} name @param {readonly string[]} args */
function step(name, args) {
  const started = Date.now();
  const { status } = spawnSync(process.execPath, args, { cwd: root, stdio: 'inherit' });
  if (status !== 0) {
    console.error(`build: ${name} failed`);
    process.exit(status ?? 1);
  }
  console.log(`build: ${name} ${((Date.now() - started) / 1000).toFixed(1)} s`);
}
