/** Describes the third-party software in a package, as components of CycloneDX. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { contentsOf } from '../build/contents.mjs';
import { criuOrigins } from '../criu.mjs';
import { CONDA_FORGE } from '../downloads/download.mjs';
import { HOST, pinOf } from '../downloads/pins.mjs';
import { root } from './place.mjs';

/**
 * @typedef {object} Component
 * @property {string} name
 * @property {string} [version]
 * @property {string} purl
 * @property {string} [cpe]
 * @property {{ expression: string }[]} [licenses]
 * @property {{ alg: string, content: string }[]} [hashes]
 * @property {{ type: string, url: string }[]} [externalReferences]
 */

/**
 * Scanners find the advisories of these by CPE, not by the name of an archive.
 * @type {[name: RegExp, product: string][]}
 */
const CPES = [
  [/^(nodejs|node-(linux|win|darwin|bin)-.*)$/, 'nodejs:node.js'],
  [/^openssl$/, 'openssl:openssl'],
  [/^(lib)?sqlite$/, 'sqlite:sqlite'],
];

/** @param {string} type Of the package URL. @param {string} name @param {string} version @param {string} [license] @returns {Component} */
export function component(type, name, version, license) {
  const product = CPES.find(([pattern]) => pattern.test(name))?.[1];
  return {
    name,
    version,
    purl: `pkg:${type}/${name.replace('@', '%40')}@${encodeURIComponent(version)}`,
    ...(product === undefined ? {} : { cpe: `cpe:2.3:a:${product}:${version}:*:*:*:*:*:*:*` }),
    ...(license === undefined ? {} : { licenses: [{ expression: license }] }),
  };
}

/** @param {string} checksum As in pins.json. */
export const hashesOf = (checksum) => [{ alg: checksum.replace(/sha(\d+):.*/, 'SHA-$1'), content: checksum.replace(/.*:/, '') }];

/** @param {string} directory Relative to the repository. */
export function npmComponent(directory) {
  const { name, version, license } = JSON.parse(readFileSync(join(root, directory, 'package.json'), 'utf8'));
  return component('npm', name, version, typeof license === 'string' ? license : undefined);
}

/** @param {...import('../build/contents.mjs').Bundle} bundles */
export const bundledComponents = (...bundles) => bundles.flatMap(contentsOf).map(npmComponent);

/** @param {string} program @returns {Component[]} Its archives, with their checksums. */
export const pinnedComponents = (program, platform = HOST) =>
  pinOf(program, platform).archives.map(({ source, name, version, license, checksum, file }) => ({
    ...component(source, name, version, license),
    hashes: hashesOf(checksum),
    ...(source === 'conda' ? { externalReferences: [{ type: 'distribution', url: `${CONDA_FORGE}/${file}` }] } : {}),
  }));

/** The builder's C library, which is linked into our static programs. */
export function staticLibc() {
  const version = execFileSync('dpkg-query', ['--show', '--showformat=${Version}\n', 'libc6-dev'], { encoding: 'utf8' }).replace(
    /\n.*/s,
    '',
  );
  const distribution = /^ID="?(\w+)/m.exec(readFileSync('/etc/os-release', 'utf8'))?.[1] ?? 'debian';
  return component(`deb/${distribution}`, 'libc6', version, 'LGPL-2.1-or-later');
}

/** @returns {Component[]} The Debian packages of CRIU and its libraries. Their licences are in its copyright file. */
export const criuComponents = () =>
  criuOrigins().map(({ name, version, checksum }) => ({
    ...component('deb/debian', name, version, name === 'criu' ? 'GPL-2.0-only' : undefined),
    hashes: hashesOf(checksum),
  }));

/** restic, Go, and the modules that Go has listed in the program. @param {string} program */
export function resticComponents(program) {
  const said = execFileSync(program, ['version'], { encoding: 'utf8' });
  const [, version, go] = /^restic (\S+) .*compiled with go(\S+)/.exec(said) ?? [];
  if (version === undefined || go === undefined) throw new Error(`Unexpected version of restic: ${said}`);
  const modules = [...readFileSync(program, 'latin1').matchAll(/^dep\t(\S+)\t(v\S+)\t/gm)];
  return [
    component('golang', 'github.com/restic/restic', `v${version}`, 'BSD-2-Clause'),
    component('golang', 'stdlib', go, 'BSD-3-Clause'),
    ...modules.map(([, name = '', moduleVersion = '']) => component('golang', name, moduleVersion)),
  ];
}
