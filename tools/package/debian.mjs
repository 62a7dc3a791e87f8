/**
 * Debian packages of what `npm run build` made: `incus-ts` (daemon), `incus-ts-client` (command line), `incus-ts-node`
 * (the pinned Node; `docs/decisions/0015-packages-bring-their-node.md`) and the optional `incus-ts-criu`. The tree below
 * /usr/lib/incus-ts has the same shape as this repository, so that the same launchers work in both.
 *
 * Packing one build twice gives the same bytes: times are those of the last commit, owners and modes are set.
 */
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { makeClientCache } from '../build/client-cache.mjs';
import { LAUNCHED, makeCodeCaches } from '../build/daemon-caches.mjs';
import { CRIU, CRIU_COPYRIGHT, CRIU_DIRECTORY, fetchCriu } from '../criu.mjs';
import { install, licencesOf } from '../downloads/install.mjs';
import { findPin } from '../downloads/pins.mjs';
import { fetchRestic, RESTIC, RESTIC_COPYRIGHT } from '../restic.mjs';
import { VERSION } from '../version.mjs';
import { addCodeCaches } from './code-caches.mjs';
import { bundledComponents, component, criuComponents, pinnedComponents, resticComponents, staticLibc } from './components.mjs';
import { thirdParties } from './licences.mjs';
import { root } from './place.mjs';
import { RUNTIME, RUNTIME_MAJOR, runtimeFiles, runtimeVersion } from './runtime.mjs';
import { sourceSeconds } from './source-date.mjs';
import { HOME, Stage } from './stage.mjs';

/**
 * @typedef {object} Recipe
 * @property {string} summary
 * @property {string} details
 * @property {(stage: Stage) => void | Promise<void>} fill
 * @property {() => string} [version] The default is the project's version.
 * @property {() => string} [copyright] The text of the licence. The default is the project's.
 * @property {(version: string) => string[]} [depends]
 * @property {boolean} [isSelfContained] Its programs load no library of the host.
 * @property {Record<string, string>} [fields] More fields for the control file.
 * @property {Record<string, readonly string[]>} [scripts] Each maintainer script, joined from files in deploy/debian.
 * @property {readonly string[]} [conffiles]
 */

const MAINTAINER = 'The incus-ts developers <incus-ts@localhost>';
/** zstd at this level takes a sixth of the time of xz, for a quarter more bytes. */
const COMPRESSION = ['-Zzstd', '-z9'];
/** @param {string} program @param {...string} args */
const run = (program, ...args) => execFileSync(program, args, { cwd: root, encoding: 'utf8' }).trim();

/** Native add-ons and what they load; everything else is in the bundles. */
const ADDONS = {
  'better-sqlite3': new RegExp(`^(package\\.json|LICENSE|lib/.*|prebuilds/linux-${process.arch}\\.node)$`),
  koffi: /^(package\.json|LICENSE\.txt|(index|indirect)\.c?js|src\/koffi\/.*\.c?js)$/,
  [`@koromix/koffi-linux-${process.arch}`]: /^(?!.*musl)/,
};

function sqliteVersion() {
  const header = readFileSync(join(root, 'node_modules/better-sqlite3/deps/sqlite3/sqlite3.h'), 'utf8');
  const version = /#define SQLITE_VERSION +"(.*)"/.exec(header)?.[1];
  if (version === undefined) throw new Error('Could not find the version of SQLite in better-sqlite3');
  return version;
}

/** Where each shell looks for what packages bring. */
const COMPLETIONS = {
  bash: 'usr/share/bash-completion/completions/incus',
  zsh: 'usr/share/zsh/vendor-completions/_incus',
  fish: 'usr/share/fish/vendor_completions.d/incus.fish',
};

/** @type {string | undefined} */
let work;
/** Each process has its own work directory, because two may build packages at the same time. */
function workFolder() {
  if (work === undefined) {
    mkdirSync(join(root, '.build'), { recursive: true });
    const made = mkdtempSync(join(root, '.build/debian-'));
    chmodSync(made, 0o755);
    process.once('exit', () => rmSync(made, { recursive: true, force: true }));
    work = made;
  }
  return work;
}

/**
 * Runs the command line that is packed, with no configuration but its own.
 * @param {...string} args
 */
function client(...args) {
  const home = join(workFolder(), 'client-home');
  mkdirSync(home, { recursive: true });
  const env = { PATH: process.env.PATH, INCUS_CONF: home, INCUS_DIR: home, SOURCE_DATE_EPOCH: String(sourceSeconds()) };
  return execFileSync(process.execPath, [join(root, 'apps/incus/dist/incus.cjs'), ...args], { env, stdio: ['ignore', 'pipe', 'ignore'] });
}

/** What the daemon needs of Debian. */
export const DAEMON_DEPENDENCIES = [
  ...['init-system-helpers', 'passwd', 'systemd | systemd-standalone-sysusers | systemd-sysusers'],
  ...['lxc (>= 1:5.0)', 'uidmap', 'dnsmasq-base', 'nftables', 'iproute2', 'procps', 'util-linux'],
  ...['rsync', 'acl', 'attr', 'tar', 'gzip', 'isal', 'xz-utils', 'zstd', 'squashfs-tools', 'squashfs-tools-ng', 'ca-certificates'],
];

/** Its name must not match `incus-ts*`, by which the manual installs a server. */
export const WITNESS_PACKAGE = 'incus-witness';
export const CRIU_PACKAGE = 'incus-ts-criu';
/** Only instances and networks need these, so a witness can do without. */
const OF_SERVERS = /^(lxc|uidmap|dnsmasq-base|nftables)\b/;

/** dpkg unpacks the other packages when one refuses, so each that the daemon needs has this script. */
const GUARD = ['common', 'refuse-old-release'];

/** @type {Record<string, Recipe>} */
const PACKAGES = {
  'incus-ts-node': {
    summary: 'Node.js for Incus in TypeScript',
    details: 'The Node.js that runs the daemon and the command line. Nothing else uses it.',
    version: runtimeVersion,
    copyright: () => licencesOf(RUNTIME),
    scripts: { preinst: GUARD },
    fill(stage) {
      for (const file of runtimeFiles()) stage.add(join(install(RUNTIME), file), `${HOME}/${file}`, file === 'bin/node' ? 0o755 : 0o644);
      stage.components.push(...pinnedComponents(RUNTIME));
    },
  },
  'incus-ts-client': {
    summary: 'Incus in TypeScript: command line',
    details: 'The command "incus" for system containers, here and on other servers. Works with every server of the Incus API.',
    depends: () => [nodeDependency()],
    scripts: { preinst: GUARD },
    fields: { Provides: 'incus-client', Conflicts: 'incus-client', Replaces: 'incus-client' },
    async fill(stage) {
      for (const name of ['incus.cjs', 'incus-main.cjs']) stage.add(`apps/incus/dist/${name}`, `${HOME}/apps/incus/dist/${name}`);
      await addCodeCaches(stage, `${HOME}/apps/incus/dist`, ['incus-main'], makeClientCache);
      stage.components.push(...bundledComponents('cli'));
      if (existsSync(join(root, 'apps/incus/dist/incus-quick'))) {
        for (const name of ['incus-quick', 'incus-quick.code'])
          stage.add(`apps/incus/dist/${name}`, `${HOME}/apps/incus/dist/${name}`, name === 'incus-quick' ? 0o755 : 0o644);
        stage.add('deploy/licences/quickjs.txt', 'usr/share/doc/incus-ts-client/quickjs.txt');
        stage.components.push(...bundledComponents('quick'), ...quickjsComponents(), staticLibc());
      }
      stage.add('bin/incus', `${HOME}/bin/incus`, 0o755);
      stage.link('../lib/incus-ts/bin/incus', 'usr/bin/incus');
      stage.write(thirdParties(), 'usr/share/doc/incus-ts-client/third-parties.txt');
      for (const [shell, file] of Object.entries(COMPLETIONS)) stage.write(client('completion', shell), file);
      const pages = stage.scratch('pages');
      client('manpage', '--all', pages);
      for (const page of readdirSync(pages))
        stage.write(gzipSync(readFileSync(join(pages, page)), { level: 9 }), `usr/share/man/man1/${page}.gz`);
    },
  },
  'incus-ts': {
    summary: 'Incus in TypeScript: daemon',
    details:
      'Runs system containers, networks and storage on this host, alone or as a member of a cluster, and serves the Incus API to this and other command lines, Terraform, Ansible and Prometheus.',
    depends: (version) => [
      nodeDependency(),
      `incus-ts-client (= ${version})`,
      ...DAEMON_DEPENDENCIES.map((wanted) => (OF_SERVERS.test(wanted) ? `${wanted} | ${WITNESS_PACKAGE}` : wanted)),
    ],
    fields: {
      Recommends: 'lxcfs, btrfs-progs, openssh-client, skopeo, smartmontools, umoci, wireguard-tools, wireguard-go',
      Suggests: `qemu-system-x86, qemu-utils, ovmf, genisoimage, swtpm, haproxy (>= 2.4), lego, swtpm-tools, incus-agent, ${CRIU_PACKAGE}`,
      Conflicts: 'incus, incus-base',
      // The others have a command "lxd-to-incus", too.
      Replaces: 'incus-base, incus-extra, incus-tools',
    },
    async fill(stage) {
      for (const name of [
        'incusd.cjs',
        'incusd-main.cjs',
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
      ])
        stage.add(`apps/incusd/dist/${name}`, `${HOME}/apps/incusd/dist/${name}`);
      for (const site of ['apps/console/dist/site', 'apps/incusd/dist/manual']) stage.addFolder(site, `${HOME}/${site}`);
      // It also has the licences of the console's libraries and fonts.
      stage.link('../incus-ts-client/third-parties.txt', 'usr/share/doc/incus-ts/third-parties.txt');
      stage.addFolder('node_modules/@novnc/novnc', 'usr/share/doc/incus-ts/novnc', (path) => /LICENSE|AUTHORS/.test(path));
      stage.add('deploy/licences/novnc.txt', 'usr/share/doc/incus-ts/novnc/README');
      stage.add('bin/incusd', `${HOME}/bin/incusd`, 0o755);
      stage.link('../lib/incus-ts/bin/incusd', 'usr/bin/incusd');
      stage.add('bin/lxd-to-incus', `${HOME}/bin/lxd-to-incus`, 0o755);
      stage.link('../lib/incus-ts/bin/lxd-to-incus', 'usr/bin/lxd-to-incus');
      stage.add('.build/native/incus-sidecar', `${HOME}/incus-sidecar`, 0o755);
      if (!fetchRestic(console.error)) throw new Error('Could not download restic, which the package incus-ts contains');
      stage.add(RESTIC, `${HOME}/restic`, 0o755);
      stage.add(RESTIC_COPYRIGHT, 'usr/share/doc/incus-ts/restic.txt');
      for (const [name, wanted] of Object.entries(ADDONS)) stage.addModule(name, wanted);
      await addCodeCaches(stage, `${HOME}/apps/incusd/dist`, LAUNCHED, makeCodeCaches);
      stage.components.push(...bundledComponents('daemon', 'console'), ...resticComponents(RESTIC), staticLibc());
      stage.components.push(component('generic', 'sqlite', sqliteVersion(), 'blessing'));
      for (const unit of ['incusd.service', 'incusd.socket']) stage.add(`deploy/systemd/${unit}`, `lib/systemd/system/${unit}`);
      stage.add('deploy/systemd/incus-ts-generator', 'lib/systemd/system-generators/incus-ts-generator', 0o755);
      stage.add('deploy/debian/sysusers.conf', 'usr/lib/sysusers.d/incus-ts.conf');
      stage.add('deploy/debian/sysctl.conf', 'usr/lib/sysctl.d/50-incus-ts.conf');
      stage.add('deploy/debian/logrotate', 'etc/logrotate.d/incus-ts');
      stage.add('deploy/debian/dnsmasq.conf', 'etc/dnsmasq.d-available/incus-ts');
      for (const name of ['prometheus', 'grafana']) stage.addFolder(`deploy/${name}`, `usr/share/doc/incus-ts/${name}`);
      stage.add('CHANGELOG.md', 'usr/share/doc/incus-ts/CHANGELOG.md');
      stage.add('deploy/README.md', 'usr/share/doc/incus-ts/README.md');
      // Whole: its pages lead to each other.
      stage.addFolder('docs', 'usr/share/doc/incus-ts');
    },
    scripts: { preinst: [...GUARD, 'preinst'], postinst: ['postinst'], prerm: ['common', 'prerm'], postrm: ['postrm'] },
    conffiles: ['/etc/logrotate.d/incus-ts', '/etc/dnsmasq.d-available/incus-ts'],
  },
  [CRIU_PACKAGE]: {
    summary: 'CRIU for Incus in TypeScript',
    details: 'A newer CRIU than that of Debian 12 and 13, with its libraries. Only the daemon uses it.',
    copyright: () => readFileSync(CRIU_COPYRIGHT, 'utf8'),
    isSelfContained: true,
    fill(stage) {
      if (!fetchCriu(console.error)) throw new Error(`Could not download CRIU, which the package ${CRIU_PACKAGE} contains`);
      stage.add(CRIU, `${HOME}/criu/criu`, 0o755);
      for (const name of readdirSync(join(CRIU_DIRECTORY, 'lib'))) {
        const file = join(CRIU_DIRECTORY, 'lib', name);
        stage.add(file, `${HOME}/criu/lib/${name}`, statSync(file).mode & 0o100 ? 0o755 : 0o644);
      }
      stage.components.push(...criuComponents());
    },
  },
  [WITNESS_PACKAGE]: {
    summary: 'Incus in TypeScript: install the daemon as a cluster witness',
    details: 'An empty package. With it, incus-ts is installed without LXC and the network tools, which a witness does not need.',
    fill: () => undefined,
  },
};

/** Add-ons are made for one major version of Node. */
const nodeDependency = () => `incus-ts-node (>= ${runtimeVersion()}), incus-ts-node (<< ${RUNTIME_MAJOR + 1})`;

/** The version of a QuickJS that the builder has supplied is unknown. */
const quickjsComponents = () =>
  process.env.QUICKJS === undefined && findPin('quickjs') !== undefined
    ? pinnedComponents('quickjs')
    : [{ name: 'quickjs', purl: 'pkg:generic/quickjs' }];

export const DEBIAN_PACKAGES = Object.keys(PACKAGES);

/** Higher with every commit: each build is an upgrade of those before it. */
function commitVersion() {
  return `${VERSION}+${new Date(sourceSeconds() * 1000).toISOString().slice(0, 16).replace(/[-:]/g, '').replace('T', '.')}`;
}

/**
 * @param {string} name
 * @param {string} out The directory for the package.
 * @param {string} ourVersion The version of daemon and client. The default comes from the last commit.
 * @returns {Promise<import('./sbom.mjs').Artifact>}
 */
export async function packDebian(name, out, ourVersion = commitVersion()) {
  const recipe = PACKAGES[name];
  if (recipe === undefined) throw new Error(`Unknown Debian package "${name}"`);
  const version = recipe.version?.() ?? ourVersion;
  const architecture = run('dpkg', '--print-architecture');
  const stage = new Stage(join(workFolder(), name));
  await recipe.fill(stage);
  stage.write(recipe.copyright?.() ?? readFileSync(join(root, 'LICENSE')), `usr/share/doc/${name}/copyright`);
  const control = stage.control({
    ...{ Package: name, Version: version, Architecture: architecture, Maintainer: MAINTAINER, Section: 'admin', Priority: 'optional' },
    Depends: [...(recipe.depends?.(version) ?? []), ...(recipe.isSelfContained === true ? [] : stage.libraries())].join(', '),
    ...recipe.fields,
    Description: `${recipe.summary}\n ${recipe.details}`,
  });
  for (const [script, parts] of Object.entries(recipe.scripts ?? {}))
    stage.write(parts.map((part) => readFileSync(join(root, 'deploy/debian', part), 'utf8')).join('\n'), `DEBIAN/${script}`, 0o755);
  if (recipe.conffiles !== undefined) stage.write(`${recipe.conffiles.join('\n')}\n`, 'DEBIAN/conffiles');
  stage.write(control, 'DEBIAN/control');
  stage.setTimes(sourceSeconds());
  mkdirSync(out, { recursive: true });
  const file = join(out, `${name}_${version}_${architecture}.deb`);
  const env = { ...process.env, SOURCE_DATE_EPOCH: String(sourceSeconds()) };
  execFileSync('dpkg-deb', ['--root-owner-group', ...COMPRESSION, '--build', stage.folder, file], {
    env,
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  return { file, name, version, components: stage.components };
}
