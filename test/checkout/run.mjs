/**
 * `run.mjs --from tarball|shallow-clone [--release trixie] [--no-root] [--keep]`: `npm test` as a stranger runs it, on a
 * plain Debian with nothing but Node. A user without root also finds the compilers. Needs root, and the mirrors of Debian and npm.
 * Arguments after `--` go to `npm test`.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { BUILD_PACKAGES, RUN_PACKAGES } from '../../tools/debian.mjs';
import { runtimeNode } from '../../tools/package/runtime.mjs';
import { sourceFiles } from '../../tools/test/files.mjs';
import { root as repository } from '../../tools/test/place.mjs';
import { runSeed } from '../../tools/test/seed.mjs';
import { debianTree, mirror } from '../fixtures/images/debian-tree.mjs';

const CERTIFICATES = '/etc/ssl/certs/ca-certificates.crt';
const USER = 'stranger';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    from: { type: 'string', default: 'tarball' },
    release: { type: 'string', default: 'bookworm' },
    'no-root': { type: 'boolean', default: false },
    keep: { type: 'boolean', default: false },
  },
});
if (!['tarball', 'shallow-clone'].includes(values.from)) throw new Error(`Unknown --from "${values.from}": use tarball or shallow-clone`);

/** @type {(program: string, ...args: string[]) => string} */
const output = (program, ...args) => execFileSync(program, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] }).trim();

/** Of this host's settings, only the way to the mirrors. */
const environment = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => /^(https?|no)_proxy$/i.test(name))),
  npm_config_registry: output('npm', 'config', 'get', 'registry'),
  NODE_EXTRA_CA_CERTS: '/opt/host-certificates.crt',
  npm_config_nodedir: '/opt/node',
  PATH: '/opt/node/bin:/usr/sbin:/usr/bin:/sbin:/bin',
  HOME: '/root',
  LC_ALL: 'C.UTF-8',
  DEBIAN_FRONTEND: 'noninteractive',
  INCUS_TEST_SEED: String(runSeed()),
};

const work = mkdtempSync(join(tmpdir(), 'incus-ts-checkout-'));
const root = join(work, 'root');
const enter = ['--mount', '--propagation=private', 'sh', join(import.meta.dirname, 'enter.sh'), root];
/** @param {string[]} command */
const inside = (...command) => execFileSync('unshare', [...enter, ...command], { env: environment, encoding: 'utf8', stdio: 'pipe' });

try {
  await makeHost();
  addSources();
  const asUser = values['no-root'] ? addUser() : [];
  const allowed = [...inside('apt-mark', 'showmanual').split('\n'), ...BUILD_PACKAGES, ...RUN_PACKAGES];
  const { status } = spawnSync('unshare', [...enter, ...asUser, 'npm', 'test', '--silent', '--', ...positionals], {
    env: environment,
    stdio: ['ignore', 1, 2],
  });
  const more = inside('apt-mark', 'showmanual')
    .split('\n')
    .filter((name) => !allowed.includes(name));
  if (more.length > 0) throw new Error(`npm test installed more than the quickstart does: ${more.join(' ')}`);
  process.exitCode = status ?? 1;
} finally {
  if (values.keep) console.error(`Kept ${root}`);
  else rmSync(work, { recursive: true });
}

async function makeHost() {
  output('cp', '-a', '--reflink=auto', await debianTree(values.release), root);
  output('cp', '-a', '--reflink=auto', dirname(dirname(runtimeNode())), join(root, 'opt/node'));
  output('chmod', '-R', 'a+rX', join(root, 'opt/node'));
  cpSync(CERTIFICATES, join(root, environment.NODE_EXTRA_CA_CERTS), { dereference: true });
  for (const file of ['/etc/resolv.conf', '/etc/hosts']) {
    rmSync(join(root, file), { force: true });
    cpSync(file, join(root, file), { dereference: true });
  }
  appendFileSync(join(root, 'etc/hosts'), '127.0.0.1 localhost\n');
  writeFileSync(join(root, 'etc/apt/sources.list'), `deb ${mirror} ${values.release} main\n`);
}

/** The files as they are now, whether committed or not. */
function addSources() {
  const checkout = join(root, 'checkout');
  mkdirSync(checkout);
  if (values.from === 'shallow-clone') {
    output('git', 'clone', '--quiet', '--depth=1', '--no-checkout', pathToFileURL(repository).href, checkout);
    output('git', '-C', checkout, 'reset', '--quiet');
    install('git');
  }
  for (const file of sourceFiles()) cpSync(join(repository, file), join(checkout, file));
}

/** @returns The start of a command that runs as the new user, with Debian's PATH for users. */
function addUser() {
  install(...BUILD_PACKAGES);
  inside('useradd', '--create-home', '--uid=54321', USER);
  inside('chown', '-R', `${USER}:`, '/checkout');
  return [
    'setpriv',
    `--reuid=${USER}`,
    `--regid=${USER}`,
    '--init-groups',
    'env',
    `HOME=/home/${USER}`,
    'PATH=/opt/node/bin:/usr/bin:/bin',
  ];
}

/** @param {string[]} packages */
function install(...packages) {
  inside('apt-get', '-q', 'update');
  inside('apt-get', '-q', '-y', '--no-install-recommends', 'install', ...packages);
}
