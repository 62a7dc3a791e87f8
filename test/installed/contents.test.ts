import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { pinOf } from '../../tools/downloads/pins.mjs';
import type { Component } from '../../tools/package/components.mjs';
import { root } from '../../tools/package/place.mjs';
import { builtPackages } from '../fixtures/debian-packages.mjs';
import { describeUnless, lacks } from '../fixtures/skip.js';

/** Prints whether V8 accepts the first code cache of the program, and exits. */
const REPORT_CACHE = `const vm = require('node:vm');
vm.Script = class extends vm.Script {
  constructor(...args) {
    super(...args);
    console.log('rejected: ' + this.cachedDataRejected);
    process.exit();
  }
};`;

describeUnless(lacks('dpkg-shlibdeps'))('the unpacked Debian packages', () => {
  let work = '';
  let packages: readonly string[];
  const home = (path: string): string => join(work, 'usr/lib/incus-ts', path);
  const run = (program: string, ...args: readonly string[]): string => execFileSync(program, args, { encoding: 'utf8' }).trim();
  const query = (node: string, tree: string, sql: string): string =>
    run(
      node,
      '-p',
      `require(process.argv[1])(':memory:').prepare(process.argv[2]).pluck().all().join()`,
      join(tree, 'node_modules/better-sqlite3'),
      sql,
    );

  function sbomOf(name: string): Record<string, string | undefined> {
    const file = `${packages.find((path) => path.includes(`/${name}_`))}.cdx.json`;
    const { components } = JSON.parse(readFileSync(file, 'utf8')) as { components: Component[] };
    return Object.fromEntries(components.map((one) => [one.name, one.version]));
  }

  beforeAll(() => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-contents-'));
    packages = builtPackages();
    for (const path of packages) run('dpkg-deb', '--extract', path, work);
  }, 600_000);

  afterAll(() => rmSync(work, { recursive: true, force: true }));

  test('have the pinned Node 26, and no path into the home of its builder', () => {
    const [{ name, version }] = pinOf('node-26').archives;
    expect([run(home('bin/node'), '--version'), sbomOf('incus-ts-node')[name]]).toEqual([`v${version}`, version]);
    const directories = run('grep', '-rhaoE', '(OPENSSL|MODULES)DIR: "[^"]*', home('')).split('\n');
    expect(directories.filter((line) => line.includes('/home/conda'))).toEqual([]);
  });

  test.each(['incus', 'incusd'])('have a code cache of %s that their Node accepts', (program) => {
    writeFileSync(join(work, 'report.cjs'), REPORT_CACHE);
    const environment = [`NODE_OPTIONS=--require=${join(work, 'report.cjs')}`, 'INCUS_QUICK=off'];
    expect(run('env', ...environment, home(`bin/${program}`), '--version')).toBe('rejected: false');
  });

  test('have a hardened SQLite with the version and options of the one that the tests use', () => {
    const sql = "SELECT * FROM pragma_compile_options WHERE compile_options NOT LIKE 'COMPILER=%' UNION SELECT sqlite_source_id()";
    expect(query(home('bin/node'), home(''), sql)).toBe(query(process.execPath, root, sql));
    const addon = run('readelf', '-Wld', '--dyn-syms', home(`node_modules/better-sqlite3/prebuilds/linux-${process.arch}.node`));
    for (const mark of ['GNU_RELRO', '__stack_chk_fail', '__memcpy_chk']) expect(addon).toContain(mark);
  });

  test('have SBOMs that name their contents, and no build tools', () => {
    const [daemon, client] = [sbomOf('incus-ts'), Object.keys(sbomOf('incus-ts-client'))];
    expect(daemon['sqlite']).toBe(query(home('bin/node'), home(''), 'SELECT sqlite_version()'));
    expect(daemon['github.com/restic/restic']).toBe(`v${run(home('restic'), 'version').split(' ')[1]}`);
    const inside = ['fastify', 'koffi', 'better-sqlite3', 'react', '@novnc/novnc', '@fontsource-variable/inter', 'libc6'];
    expect(inside.filter((name) => !(name in daemon))).toEqual([]);
    expect(['jest', 'esbuild', 'prebuild-install'].filter((name) => name in daemon)).toEqual([]);
    expect(client).toContain('ssh2');
    expect(client).not.toContain('fastify');
  });
});
